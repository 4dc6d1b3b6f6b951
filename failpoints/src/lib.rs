//! Failpoints, and switches for historic defects.
//!
//! A failpoint is a named place in code that a test can make fail, wait or panic. [`Points`] holds the failpoints of
//! one node. There is no global registry, so two nodes in one process can fail in different ways. The owner of the node
//! passes in a random seed, a [`Timer`] on which actions wait, and an [`Observer`] that sees each action. Failpoints
//! are constants, so a misspelt name does not compile:
//!
//! ```
//! failpoints::sites! {
//!     /// Failpoints of building a snapshot.
//!     pub mod site in "snapshot" {
//!         /// Before the first file is written; `return` fails the build.
//!         BEFORE_BUILD: Async = "snapshot-before-build";
//!         /// While the directory is listed; `return` lists nothing.
//!         ON_LIST: Sync = "snapshot-on-list";
//!     }
//! }
//! failpoints::defects! {
//!     /// The historic defects that this node can have.
//!     pub mod defect {
//!         /// A missing statistics file ends the store.
//!         TIKV_18030: "tikv-18030" from "tikv#18030" = "the statistics of a task are unwrapped";
//!     }
//! }
//!
//! async fn build(points: &failpoints::Points) -> Result<u32, String> {
//!     if let Some(arg) = failpoints::point!(points, site::BEFORE_BUILD).await {
//!         return Err(arg.as_str().to_owned());
//!     }
//!     let listed = if failpoints::point_sync!(points, site::ON_LIST).is_some() { 0 } else { 3 };
//!     Ok(if failpoints::defect!(points, defect::TIKV_18030) { listed + 1 } else { listed })
//! }
//!
//! # futures::executor::block_on(async {
//! assert_eq!(build(&failpoints::Points::none()).await, Ok(3));
//! # });
//! ```
//!
//! The crate fail-rs does not suit simulations, where all nodes share one process and one thread. It has one registry
//! per process, blocks the waiting thread, and uses the thread's random generator.
//!
//! Without the feature `points`, all of this compiles to nothing: `point!` and `point_sync!` return
//! `None`, `defect!` returns false, and the binary contains no names of sites or defects.
//! [`PRESENT`] says whether the feature is on.
//!
//! | module | contents |
//! |---|---|
//! | [`action`](Actions) | the language of actions |
//! | [`site`](Site) | the tables of failpoints |
//! | [`defect`](Defect) | the tables of historic defects |
//! | `points` | the failpoints of one node: hits, actions, pauses |
//! | `watch` | lets a search fork a run where a defect first acts |
//! | `absent` | the stub that replaces `points` in builds without the feature `points` |

#![warn(missing_docs)]

mod action;
mod defect;
mod site;

#[cfg(not(feature = "points"))]
mod absent;
#[cfg(feature = "points")]
mod points;
#[cfg(feature = "points")]
pub mod watch;

use std::pin::Pin;
use std::time::Duration;

#[cfg(not(feature = "points"))]
pub use absent::{Arg, Points};
pub use action::{Action, Actions, ParseError, Ratio, Term, Text};
pub use defect::{Defect, DefectCount, DefectTable};
#[cfg(feature = "points")]
pub use points::{Arg, Points};
pub use site::{Kind, Site, SiteCount, SiteTable};

/// Whether this build has failpoints and defects.
pub const PRESENT: bool = cfg!(feature = "points");

/// A boxed future that may move between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The clock on which actions wait.
pub trait Timer: Send + Sync {
    /// Completes after `duration`. Other tasks run in the meantime.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Completes after `duration` in which the processor is busy. A clock that cannot model that
    /// sleeps.
    fn delay(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.sleep(duration)
    }
}

/// Never waits. A registry without active failpoints needs no clock.
impl Timer for () {
    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// Sees each action before it runs. `()` ignores them.
pub trait Observer: Send + Sync {
    /// `action` fires at hit number `hit` of `site`, counted from 1.
    fn fired(&self, site: &'static Site, action: &Action, hit: u64);
}

impl Observer for () {
    fn fired(&self, _: &'static Site, _: &Action, _: u64) {}
}

/// All failpoints and defects of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Catalog {
    /// The failpoints, one table per component.
    pub sites: &'static [SiteTable],
    /// The historic defects.
    pub defects: &'static [DefectTable],
}

/// Why a failpoint or a defect was not set. The registry is then unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// No failpoint has this name.
    #[error("no failpoint is called `{name}`; there are: {}", .allowed.join(", "))]
    UnknownSite {
        /// The name.
        name: String,
        /// All valid names.
        allowed: Vec<&'static str>,
    },
    /// No defect has this id.
    #[error("no defect is called `{id}`; there are: {}", .allowed.join(", "))]
    UnknownDefect {
        /// The id.
        id: String,
        /// All valid ids.
        allowed: Vec<&'static str>,
    },
    /// The action waits, and the failpoint is in synchronous code.
    #[error(
        "failpoint `{site}` is in synchronous code and cannot wait, so `{action}` is refused; it takes: off, return, panic, print"
    )]
    Waits {
        /// The name of the failpoint.
        site: &'static str,
        /// The action.
        action: String,
    },
    /// The action does not parse.
    #[error(transparent)]
    Parse(#[from] ParseError),
    /// This build has no failpoints.
    #[error("this build has no failpoints and no defects; build with the feature `points`")]
    Absent,
}

/// A failpoint in asynchronous code: `point!(points, site::NAME).await`.
///
/// It returns `Some(Arg)` if a `return` fires. The site must be declared `Async`.
#[cfg(feature = "points")]
#[macro_export]
macro_rules! point {
    ($points:expr, $site:path) => {{
        const { assert!($site.waits(), "`point!` needs a site declared `Async`; use `point_sync!`") };
        $crate::Points::hit(&$points, &$site)
    }};
}

/// A failpoint in asynchronous code. In this build it returns `None`.
#[cfg(not(feature = "points"))]
#[macro_export]
macro_rules! point {
    ($points:expr, $site:path) => {{
        let _ = || (&$points, &$site);
        ::core::future::ready(::core::option::Option::<$crate::Arg>::None)
    }};
}

/// A failpoint in synchronous code: `point_sync!(points, site::NAME)`.
///
/// It returns `Some(Arg)` if a `return` fires. The site must be declared `Sync`.
#[cfg(feature = "points")]
#[macro_export]
macro_rules! point_sync {
    ($points:expr, $site:path) => {{
        const { assert!(!$site.waits(), "`point_sync!` needs a site declared `Sync`; use `point!(…).await`") };
        const { assert!(!$site.is_mark(), "`point_sync!` needs a site declared `Sync`; use `mark!`") };
        $crate::Points::hit_sync(&$points, &$site)
    }};
}

/// A failpoint in synchronous code. In this build it returns `None`.
#[cfg(not(feature = "points"))]
#[macro_export]
macro_rules! point_sync {
    ($points:expr, $site:path) => {{
        let _ = || (&$points, &$site);
        ::core::option::Option::<$crate::Arg>::None
    }};
}

/// A coverage mark: `mark!(points, site::NAME)`, or `mark!(points, site::NAME, condition)`.
///
/// It marks a branch that a test is about. A test can then prove that it took the branch, and a
/// plan can name the mark as a trigger. The site must be declared `Mark`.
///
/// With a condition, the mark counts only if the condition holds. A build without failpoints never
/// evaluates it.
#[cfg(feature = "points")]
#[macro_export]
macro_rules! mark {
    ($points:expr, $site:path) => {{
        const { assert!($site.is_mark(), "`mark!` needs a site declared `Mark`") };
        $crate::Points::reach(&$points, &$site)
    }};
    ($points:expr, $site:path, $condition:expr) => {{
        if $condition {
            $crate::mark!($points, $site)
        }
    }};
}

/// A coverage mark. In this build it does nothing.
#[cfg(not(feature = "points"))]
#[macro_export]
macro_rules! mark {
    ($points:expr, $site:path) => {{
        let _ = || (&$points, &$site);
    }};
    ($points:expr, $site:path, $condition:expr) => {{
        let _ = || (&$points, &$site, $condition);
    }};
}

/// Whether a historic defect acts here: `defect!(points, defect::ID)`, or `defect!(points,
/// defect::ID, condition)`.
///
/// The condition is evaluated only if the defect is on or watched, so it must change nothing.
/// The registry counts how often the code is
/// reached while the defect is on, and how often the result is true.
#[cfg(feature = "points")]
#[macro_export]
macro_rules! defect {
    ($points:expr, $defect:path) => {
        $crate::Points::defect_acts(&$points, &$defect, || true)
    };
    ($points:expr, $defect:path, $condition:expr) => {
        $crate::Points::defect_acts(&$points, &$defect, || $condition)
    };
}

/// Whether a historic defect acts here. In this build it returns false.
#[cfg(not(feature = "points"))]
#[macro_export]
macro_rules! defect {
    ($points:expr, $defect:path) => {{
        let _ = || (&$points, &$defect);
        false
    }};
    ($points:expr, $defect:path, $condition:expr) => {{
        let _ = || (&$points, &$defect, $condition);
        false
    }};
}

/// Declares the failpoints of a component: a module of constants, and their `TABLE`.
///
/// Each entry is `NAME: Async = "name-of-the-site";`, `NAME: Sync = …` or `NAME: Mark = …`, with a
/// doc comment that `list points` or `list marks` prints.
#[cfg(feature = "points")]
#[macro_export]
macro_rules! sites {
    ($(#[$about:meta])* $vis:vis mod $module:ident in $component:literal {
        $($(#[doc = $doc:literal])+ $site:ident: $kind:ident = $name:literal;)*
    }) => {
        $(#[$about])*
        $vis mod $module {
            $($(#[doc = $doc])+
            pub static $site: $crate::Site =
                $crate::Site::new($name, $component, $crate::Kind::$kind, concat!($($doc, "\n"),+));)*
            /// All failpoints of this component.
            pub const TABLE: $crate::SiteTable = &[$(&$site),*];
        }
    };
}

/// Declares the failpoints of a component. In this build they have no size, and the table is empty.
#[cfg(not(feature = "points"))]
#[macro_export]
macro_rules! sites {
    ($(#[$about:meta])* $vis:vis mod $module:ident in $component:literal {
        $($(#[doc = $doc:literal])+ $site:ident: $kind:ident = $name:literal;)*
    }) => {
        $(#[$about])*
        $vis mod $module {
            $($(#[doc = $doc])+ pub static $site: $crate::Site = $crate::Site::ABSENT;)*
            /// All failpoints of this component: none in this build.
            pub const TABLE: $crate::SiteTable = &[];
        }
    };
}

/// Declares historic defects: a module of constants, and their `TABLE`.
///
/// Each entry is `NAME: "id" from "upstream issue" = "mechanism";` with a doc comment.
#[cfg(feature = "points")]
#[macro_export]
macro_rules! defects {
    ($(#[$about:meta])* $vis:vis mod $module:ident {
        $($(#[doc = $doc:literal])+ $defect:ident: $id:literal from $upstream:literal = $mechanism:literal;)*
    }) => {
        $(#[$about])*
        $vis mod $module {
            $($(#[doc = $doc])+
            pub static $defect: $crate::Defect =
                $crate::Defect::new($id, $upstream, $mechanism, concat!($($doc, "\n"),+));)*
            /// All defects.
            pub const TABLE: $crate::DefectTable = &[$(&$defect),*];
        }
    };
}

/// Declares historic defects. In this build they have no size, and the table is empty.
#[cfg(not(feature = "points"))]
#[macro_export]
macro_rules! defects {
    ($(#[$about:meta])* $vis:vis mod $module:ident {
        $($(#[doc = $doc:literal])+ $defect:ident: $id:literal from $upstream:literal = $mechanism:literal;)*
    }) => {
        $(#[$about])*
        $vis mod $module {
            $($(#[doc = $doc])+ pub static $defect: $crate::Defect = $crate::Defect::ABSENT;)*
            /// All defects: none in this build.
            pub const TABLE: $crate::DefectTable = &[];
        }
    };
}
