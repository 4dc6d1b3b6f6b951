//! Converts a definition to another type of facts.

use std::sync::Arc;

use env::{Env, EventSink};

use crate::{
    Definition, Event,
    definition::{Body, Group, Operate},
    property::{Closure, Property},
    registers::Connect,
};

impl<F: 'static> Definition<F> {
    /// Returns the same cluster, whose facts the simulator sees as `G`. `unwrap` must undo `wrap`.
    pub fn map_facts<G: 'static>(self, wrap: fn(F) -> G, unwrap: fn(&G) -> &F) -> Definition<G> {
        let typed = move |env: Env<G>| env.with_events(Arc::new(Wrapping { sink: env.events.clone(), wrap }));
        let groups = |groups: Vec<Group<F>>| {
            let convert = |Group { name, counts, body, place }| {
                let body: Body<G> = match body {
                    Body::Task(main) => Body::Task(Box::new(move |env, me| main(typed(env), me))),
                    Body::Blocking(main) => Body::Blocking(main),
                    Body::Program(program) => Body::Program(program),
                };
                Group { name, counts, body, place }
            };
            groups.into_iter().map(convert).collect()
        };
        let properties = |all: Vec<Property<F>>| all.into_iter().map(|it| map_property(it, unwrap)).collect();
        let connect = |old: Connect<F>| -> Connect<G> { Box::new(move |env, nodes| old(typed(env), nodes)) };
        let operate = |old: Operate<F>| -> Operate<G> { Box::new(move |env, call| old(typed(env), call)) };
        Definition {
            crate_name: self.crate_name,
            groups: groups(self.groups),
            clients: groups(self.clients),
            registers: self.registers.map(|(count, old)| (count, connect(old))),
            keys: self.keys,
            calls_may_fail: self.calls_may_fail,
            releases: self.releases,
            release_programs: self.release_programs,
            has_traced_facts: self.has_traced_facts,
            has_own_subscriber: self.has_own_subscriber,
            variables: self.variables,
            crates: self.crates,
            sites: self.sites,
            defects: self.defects,
            messages: self.messages,
            message_kind: self.message_kind,
            operations: self.operations.into_iter().map(|(name, old)| (name, operate(old))).collect(),
            targets: self.targets,
            guards: self.guards.into_iter().map(|guard| map_property(guard, unwrap)).collect(),
            rollback_ends: self.rollback_ends,
            spares: self.spares,
            settings: self.settings,
            roles: self.roles,
            invariants: properties(self.invariants),
            goals: properties(self.goals),
            sometimes: properties(self.sometimes),
            ready: self.ready,
            out_max: self.out_max,
            tolerated: self.tolerated,
            without: self.without,
            exempt: self.exempt,
            recovers_within: self.recovers_within,
            scenarios: self.scenarios,
            regressions: self.regressions,
            single_calls: self.single_calls,
        }
    }
}

fn map_property<F: 'static, G: 'static, R: 'static>(
    Property { name, create }: Property<F, R>,
    unwrap: fn(&G) -> &F,
) -> Property<G, R> {
    let create = move || -> Closure<G, R> {
        let mut closure = create();
        Box::new(move |Event { node, incarnation, time, fact, simulator, nodes }| {
            closure(Event { node, incarnation, time, fact: fact.map(unwrap), simulator, nodes })
        })
    };
    Property { name, create: Box::new(create) }
}

struct Wrapping<F, G> {
    sink: Arc<dyn EventSink<G>>,
    wrap: fn(F) -> G,
}

impl<F, G> EventSink<F> for Wrapping<F, G> {
    fn emit(&self, fact: F) {
        self.sink.emit((self.wrap)(fact));
    }
}
