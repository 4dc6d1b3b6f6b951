//! Hides the type of a user's facts from the runner.

use std::{any::Any, cell::Cell, fmt, sync::RwLock};

use cluster::Definition;
use env::{
    event::Facts,
    serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _},
};
use runs::{event::Value, plan::FactSpec};

/// The type of the cluster that was defined last. A process that simulates has only one test, but many threads.
static LAST_TYPE: RwLock<Option<Type>> = RwLock::new(None);

thread_local! {
    /// The type of this test's cluster. Other tests may run beside it.
    static OWN_TYPE: Cell<Option<Type>> = const { Cell::new(None) };
}

/// The functions of the hidden type that need no value.
#[derive(Clone, Copy)]
struct Type {
    kinds: fn() -> Vec<FactSpec>,
    read: fn(serde_json::Value) -> serde_json::Result<AnyFact>,
}

fn hidden_type() -> Type {
    OWN_TYPE.get().or_else(|| *LAST_TYPE.read().ok()?).expect("`erase` has set it")
}

/// A fact of the user's type. It prints, hashes and serialises as that fact does.
pub(crate) struct AnyFact(Box<dyn Hidden>);

pub(crate) fn erase<F: Facts>(definition: Definition<F>) -> Definition<AnyFact> {
    let hidden = Type { kinds: F::kinds, read: |json| serde_json::from_value(json).map(hide::<F>) };
    OWN_TYPE.set(Some(hidden));
    *LAST_TYPE.write().expect("no code panics with this lock") = Some(hidden);
    definition.map_facts(hide, |fact| fact.as_any().downcast_ref().expect("a cluster has one type of facts"))
}

fn hide<F: Facts>(fact: F) -> AnyFact {
    AnyFact(Box::new(fact))
}

trait Hidden: Any + fmt::Debug + Send + Sync + erased_serde::Serialize {
    fn kind(&self) -> (usize, &'static str);
    fn value(&self, field: &str) -> Option<Value<'static>>;
    fn copy(&self) -> AnyFact;
    fn equals(&self, other: &AnyFact) -> bool;
}

impl<F: Facts> Hidden for F {
    fn kind(&self) -> (usize, &'static str) {
        Facts::kind(self)
    }

    fn value(&self, field: &str) -> Option<Value<'static>> {
        Facts::value(self, field)
    }

    fn copy(&self) -> AnyFact {
        hide(self.clone())
    }

    fn equals(&self, other: &AnyFact) -> bool {
        other.as_any().downcast_ref() == Some(self)
    }
}

impl AnyFact {
    fn as_any(&self) -> &dyn Any {
        &*self.0
    }
}

impl Facts for AnyFact {
    fn kinds() -> Vec<FactSpec> {
        (hidden_type().kinds)()
    }

    fn kind(&self) -> (usize, &'static str) {
        (*self.0).kind()
    }

    fn value(&self, field: &str) -> Option<Value<'static>> {
        (*self.0).value(field)
    }
}

/// The recorder's copy must share no memory with the process that reported the fact.
impl Clone for AnyFact {
    fn clone(&self) -> Self {
        (*self.0).copy()
    }
}

impl PartialEq for AnyFact {
    fn eq(&self, other: &Self) -> bool {
        (*self.0).equals(other)
    }
}

impl Eq for AnyFact {}

impl fmt::Debug for AnyFact {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl Serialize for AnyFact {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        erased_serde::serialize(&*self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for AnyFact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        (hidden_type().read)(serde_json::Value::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use cluster::Entry;

    use super::*;

    env::facts! {
        /// Any fact.
        Stored "stored" { key },
    }

    /// Only erases the type of the facts.
    struct Erasing;

    impl cluster::Simulator for Erasing {
        fn start<F: Facts>(definition: Definition<F>, _: Entry<'_>) -> std::process::ExitCode {
            erase(definition);
            std::process::ExitCode::SUCCESS
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test runner gives each test a thread")]
    fn a_test_keeps_its_facts_beside_another() {
        cluster::Cluster::<Fact, Erasing>::new().test();
        std::thread::spawn(|| cluster::Cluster::<(), Erasing>::new().test()).join().unwrap();
        assert_eq!(AnyFact::kinds().len(), 1);
    }
}
