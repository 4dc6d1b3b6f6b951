//! Tests of a build with the feature `points`: actions, conditions, counts and errors.
#![cfg(feature = "points")]

use std::future::{Future, ready};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use failpoints::{
    Action, BoxFuture, Catalog, Observer, Points, SetError, Site, Timer, defect, mark, point, point_sync,
};
use futures::executor::block_on;

failpoints::sites! {
    /// Sites of a test component.
    mod site in "test" {
        /// In asynchronous code;
        /// `return` returns.
        ASYNC: Async = "test-async";
        /// In synchronous code.
        SYNC: Sync = "test-sync";
        /// Another asynchronous one.
        OTHER: Async = "test-other";
        /// A branch that a test has to reach.
        BRANCH: Mark = "test-branch";
    }
}

failpoints::sites! {
    /// Sites that are not in the catalog.
    mod unlisted in "unlisted" {
        /// Never on.
        FORGOTTEN: Sync = "test-forgotten";
    }
}

failpoints::defects! {
    /// Defects of a test node.
    mod defects {
        /// Loses a write.
        LOST: "test-1" from "upstream#1" = "loses a write";
        /// Keeps a lock.
        KEPT: "test-2" from "upstream#2" = "keeps a lock";
    }
}

const CATALOG: Catalog = Catalog { sites: &[site::TABLE], defects: &[defects::TABLE] };

/// Records all actions and sleeps. Its sleeps end at once.
#[derive(Default)]
struct Record(Mutex<Vec<String>>);

impl Record {
    fn lines(&self) -> Vec<String> {
        self.0.lock().expect("no test panics while it holds the record").clone()
    }

    fn push(&self, line: String) {
        self.0.lock().expect("no test panics while it holds the record").push(line);
    }
}

impl Timer for Record {
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.push(format!("sleep {duration:?}"));
        Box::pin(ready(()))
    }

    fn delay(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.push(format!("delay {duration:?}"));
        Box::pin(ready(()))
    }
}

impl Observer for Record {
    fn fired(&self, site: &'static Site, action: &Action, hit: u64) {
        self.push(format!("{} {action} at {hit}", site.name()));
    }
}

fn board(seed: u64) -> (Points, Arc<Record>) {
    let record = Arc::new(Record::default());
    (Points::new(CATALOG, seed, record.clone(), record.clone()), record)
}

fn pass(points: &Points) -> Option<String> {
    block_on(async { point!(points, site::ASYNC).await }).map(|arg| arg.as_str().to_owned())
}

/// The results of `hits` hits, one letter each: the returned text, or `.`.
fn results(points: &Points, hits: usize) -> String {
    (0..hits).map(|_| pass(points).unwrap_or_else(|| ".".to_owned())).collect()
}

#[test]
fn unset_failpoints_only_count_hits() {
    let (points, record) = board(1);
    assert_eq!(results(&points, 3), "...");
    assert!(point_sync!(points, site::SYNC).is_none());
    let hits: Vec<_> = points.hits().iter().map(|count| (count.site.name(), count.hits, count.fired)).collect();
    assert_eq!(hits, [("test-async", 3, 0), ("test-sync", 1, 0), ("test-other", 0, 0), ("test-branch", 0, 0)]);
    assert!(record.lines().is_empty());
}

#[test]
fn terms_fire_by_percentage_count_and_hit_number() {
    let cases = [
        ("return(x)", "xxxxxx"),
        ("return", ""),
        ("2*return(x)", "xx...."),
        ("2*return(x)->return(y)", "xxyyyy"),
        ("3#return(x)", "..x..."),
        ("3#return(x)->return(y)", "yyxyyy"),
        ("2*3#return(x)", "..xx.."),
        ("1*return(a)->1*off->return(b)", "a.bbbb"),
        ("0%return(x)->return(y)", "yyyyyy"),
        ("100%1*return(x)", "x....."),
        ("off->return(x)", "......"),
    ];
    for (actions, expected) in cases {
        let (points, _) = board(1);
        points.set("test-async", actions).expect(actions);
        assert_eq!(results(&points, 6), expected, "{actions}");
    }
}

#[test]
fn each_site_has_its_own_random_stream() {
    let draw = |seed, disturbed: bool| {
        let (points, _) = board(seed);
        points.set("test-async", "50%return(x)").expect("parses");
        points.set("test-other", "50%return(x)").expect("parses");
        let mut results = String::new();
        for _ in 0..200 {
            if disturbed {
                block_on(async { point!(points, site::OTHER).await });
            }
            results += &pass(&points).unwrap_or_else(|| ".".to_owned());
        }
        results
    };
    assert_eq!(draw(7, false), draw(7, true));
    assert_ne!(draw(7, false), draw(8, false));
    let fired = draw(7, false).matches('x').count();
    assert!((60..140).contains(&fired), "half of 200 hits are expected to fire, {fired} did");
}

#[test]
fn actions_wait_on_the_timer_and_reach_the_observer() {
    let (points, record) = board(1);
    points.set("test-async", "1*sleep(100ms)->1*delay(2s)->1*yield->1*print(here)->1*return(5)->off").expect("parses");
    assert_eq!(results(&points, 7), "....5..");
    assert_eq!(
        record.lines(),
        [
            "test-async sleep(100ms) at 1",
            "sleep 100ms",
            "test-async delay(2s) at 2",
            "delay 2s",
            "test-async yield at 3",
            "test-async print(here) at 4",
            "test-async return(5) at 5",
        ]
    );
    assert_eq!(points.hits()[0].fired, 5);
}

#[test]
fn a_pause_ends_when_the_actions_change() {
    type Change = fn(&Points);
    let changes: [Change; 3] = [
        |points| points.off("test-async").expect("a known site"),
        |points| points.set("test-async", "pause").expect("parses"),
        |points| points.all_off(),
    ];
    for change in changes {
        let (points, _) = board(1);
        points.set("test-async", "pause").expect("parses");
        let mut context = Context::from_waker(Waker::noop());
        let mut first = pin!(points.hit(&site::ASYNC));
        let mut second = pin!(points.hit(&site::ASYNC));
        assert!(first.as_mut().poll(&mut context).is_pending());
        assert!(second.as_mut().poll(&mut context).is_pending());
        points.set("test-other", "off").expect("parses");
        assert!(first.as_mut().poll(&mut context).is_pending(), "another site's change ends no pause");
        change(&points);
        assert_eq!(first.as_mut().poll(&mut context), Poll::Ready(None));
        assert_eq!(second.as_mut().poll(&mut context), Poll::Ready(None));
    }
}

/// Counts how often a task is woken.
#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_paused_task_is_woken() {
    let (points, _) = board(1);
    points.set("test-async", "pause").expect("parses");
    let woken = Arc::new(Wakes::default());
    let waker = Waker::from(woken.clone());
    let mut paused = pin!(points.hit(&site::ASYNC));
    assert!(paused.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    assert_eq!(woken.0.load(Ordering::Relaxed), 0);
    points.off("test-async").expect("a known site");
    assert_eq!(woken.0.load(Ordering::Relaxed), 1);
    assert_eq!(points.hits()[0].fired, 1);
}

#[test]
#[should_panic(expected = "failpoint `test-sync` panics: the disk burns")]
fn the_panic_message_names_the_failpoint() {
    let (points, _) = board(1);
    points.set("test-sync", "panic(the disk burns)").expect("parses");
    point_sync!(points, site::SYNC);
}

#[test]
fn synchronous_sites_refuse_actions_that_wait() {
    let (points, _) = board(1);
    points.set("test-sync", "return(7)").expect("parses");
    for action in ["sleep(1s)", "delay(1s)", "pause", "yield"] {
        let error = points.set("test-sync", &format!("1*off->{action}")).expect_err("waits");
        assert_eq!(error, SetError::Waits { site: "test-sync", action: action.to_owned() });
    }
    let arg = point_sync!(points, site::SYNC).expect("still configured");
    assert_eq!(arg.parse::<u32>(), Ok(7));
}

#[test]
fn errors_list_the_valid_names() {
    let (points, _) = board(1);
    let error = points.set("test-asinc", "off").expect_err("unknown");
    assert_eq!(error.to_string(), "no failpoint is called `test-asinc`; there are: test-async, test-sync, test-other");
    let error = points.enable_defect_id("test-3").expect_err("unknown");
    assert_eq!(error.to_string(), "no defect is called `test-3`; there are: test-1, test-2");
    let error = points.set("test-async", "2*retrun").expect_err("a typo");
    assert_eq!(
        error.to_string(),
        "column 3 of `2*retrun`: found `retrun`, expected one of off, return, sleep, delay, pause, yield, panic, print"
    );
}

#[test]
fn only_clones_share_their_failpoints() {
    let (one, _) = board(1);
    let (two, _) = board(1);
    one.clone().set("test-async", "return(x)").expect("parses");
    assert_eq!((results(&one, 1), results(&two, 1)), ("x".to_owned(), ".".to_owned()));
    assert_eq!(format!("{one:?}"), r#"{"test-async": "return(x)"}"#);
}

#[test]
fn defects_act_if_they_are_on_and_their_condition_holds() {
    let (points, _) = board(1);
    assert!(!defect!(points, defects::LOST));
    points.enable_defect(&defects::LOST).expect("listed");
    assert!(defect!(points, defects::LOST));
    assert!(!defect!(points, defects::LOST, 1 > 2));
    assert!(!defect!(points, defects::KEPT, panic!("the condition of a defect that is not enabled is not evaluated")));
    let enabled: Vec<_> =
        points.enabled_defects().iter().map(|count| (count.defect.id(), count.reached, count.acted)).collect();
    assert_eq!(enabled, [("test-1", 2, 1)]);
    assert_eq!((defects::LOST.upstream(), defects::LOST.mechanism()), ("upstream#1", "loses a write"));
}

#[test]
fn sites_outside_the_catalog_never_fire() {
    let (points, _) = board(1);
    assert!(point_sync!(points, unlisted::FORGOTTEN).is_none());
    assert!(matches!(points.set("test-forgotten", "return"), Err(SetError::UnknownSite { .. })));
    let none = Points::none();
    assert!(pass(&none).is_none());
    assert!(
        matches!(none.set("test-async", "return"), Err(SetError::UnknownSite { allowed, .. }) if allowed.is_empty())
    );
    assert_eq!(unlisted::TABLE.len(), 1);
}

#[test]
#[should_panic(expected = "are called `test-async`; rename one")]
fn two_sites_must_not_share_a_name() {
    let catalog = Catalog { sites: &[site::TABLE, site::TABLE], defects: &[] };
    let record = Arc::new(Record::default());
    Points::new(catalog, 1, record, Arc::new(()));
}

#[test]
fn sites_have_a_doc_and_a_component() {
    const { assert!(failpoints::PRESENT) };
    assert_eq!(site::ASYNC.doc(), "In asynchronous code;\n `return` returns.");
    assert_eq!((site::SYNC.component(), site::SYNC.waits()), ("test", false));
}

#[test]
fn a_mark_counts_its_hits_and_takes_no_action() {
    let (points, _) = board(1);
    mark!(points, site::BRANCH);
    mark!(points, site::BRANCH, points.count(&site::BRANCH) == 1);
    mark!(points, site::BRANCH, points.count(&site::BRANCH) == 1);
    assert_eq!((points.count(&site::BRANCH), points.count(&site::SYNC)), (2, 0));
    assert!(matches!(points.set("test-branch", "panic"), Err(SetError::UnknownSite { .. })));
    mark!(Points::none(), site::BRANCH);
}

#[test]
fn hits_can_move_between_threads() {
    fn movable<T: Send>(value: T) -> T {
        value
    }
    let (points, _) = board(1);
    assert_eq!(block_on(movable(points.hit(&site::ASYNC))), None);
    movable(points);
}
