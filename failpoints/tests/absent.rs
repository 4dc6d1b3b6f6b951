//! Tests of a build without the feature `points`: the same code compiles, does nothing and takes up no space.
#![cfg(not(feature = "points"))]

use std::future::ready;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use failpoints::{Arg, BoxFuture, Catalog, Points, SetError, Timer, defect, point, point_sync};
use futures::executor::block_on;

failpoints::sites! {
    /// Sites of a test component.
    mod site in "test" {
        /// In asynchronous code.
        ASYNC: Async = "a-name-of-a-site";
        /// In synchronous code.
        SYNC: Sync = "another-name-of-a-site";
    }
}

failpoints::defects! {
    /// Defects of a test node.
    mod defects {
        /// Loses a write.
        LOST: "an-id-of-a-defect" from "upstream#1" = "loses a write";
    }
}

struct Never;

impl Timer for Never {
    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(ready(()))
    }
}

#[test]
fn no_failpoint_fires() {
    let catalog = Catalog { sites: &[site::TABLE], defects: &[defects::TABLE] };
    let points = Points::new(catalog, 1, Arc::new(Never), Arc::new(()));
    let passed = block_on(async { point!(points, site::ASYNC).await });
    assert_eq!(passed.map(|arg| arg.as_str().to_owned()), None);
    assert_eq!(point_sync!(points, site::SYNC).map(|arg| arg.parse::<u32>()), None);
    assert!(!defect!(points, defects::LOST));
    let mut evaluated = false;
    assert!(!defect!(points, defects::LOST, std::mem::replace(&mut evaluated, true)));
    assert!(!evaluated, "a condition is not evaluated");
}

#[test]
fn all_setters_return_an_error() {
    let points = Points::none();
    assert_eq!(points.set("a-name", "return"), Err(SetError::Absent));
    assert_eq!(points.enable_defect(&defects::LOST), Err(SetError::Absent));
    assert!(points.hits().is_empty() && points.enabled_defects().is_empty() && points.configured().is_empty());
}

#[test]
fn points_have_no_size_and_tables_are_empty() {
    const { assert!(!failpoints::PRESENT) };
    assert_eq!(size_of::<Points>() + size_of::<Option<Arg>>(), 0);
    assert_eq!(size_of_val(&site::ASYNC) + size_of_val(&defects::LOST), 0);
    assert!(site::TABLE.is_empty() && defects::TABLE.is_empty());
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads its own program from the real disk")]
fn the_binary_contains_no_site_names() {
    let program = std::fs::read("/proc/self/exe").expect("a program can read itself");
    let name: Vec<u8> = black_box(b"etis-a-fo-eman-a").iter().rev().copied().collect();
    let is_found_backwards = program.windows(name.len()).any(|window| window.iter().eq(name.iter().rev()));
    assert!(is_found_backwards, "the search works");
    assert!(!program.windows(name.len()).any(|window| window == name), "the name of a site is in the program");
}
