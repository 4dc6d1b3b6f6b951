//! The stub registry for builds without the feature `points`. It has the same functions as the real one, and is
//! zero-sized.
//!
//! No failpoint can be set and none fires. [`Arg`] has no values, so the compiler removes the code
//! that would use one.

use std::convert::Infallible;
use std::str::FromStr;
use std::sync::Arc;

use crate::{Actions, Catalog, Defect, DefectCount, Observer, SetError, Site, SiteCount, Timer};

/// The argument of a `return`. No value of this type exists in this build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arg(Infallible);

impl Arg {
    /// Cannot be called: there is no value.
    pub fn as_str(&self) -> &str {
        match self.0 {}
    }

    /// Cannot be called: there is no value.
    pub fn parse<T: FromStr>(&self) -> Result<T, T::Err> {
        match self.0 {}
    }
}

/// The failpoints and defects of one node: none in this build.
#[derive(Clone, Debug, Default)]
pub struct Points {}

impl Points {
    /// An empty registry.
    pub const fn none() -> Self {
        Self {}
    }

    /// An empty registry. The arguments are dropped.
    pub fn new(_: Catalog, _seed: u64, _: Arc<dyn Timer>, _: Arc<dyn Observer>) -> Self {
        Self {}
    }

    /// Returns [`SetError::Absent`].
    pub fn set(&self, _site: &str, _actions: &str) -> Result<(), SetError> {
        Err(SetError::Absent)
    }

    /// Returns [`SetError::Absent`].
    pub fn off(&self, _site: &str) -> Result<(), SetError> {
        Err(SetError::Absent)
    }

    /// Does nothing.
    pub fn all_off(&self) {}

    /// Returns 0.
    pub fn count(&self, _: &'static Site) -> u64 {
        0
    }

    /// Returns true.
    pub fn is_idle(&self, _: &'static Site) -> bool {
        true
    }

    /// Returns [`SetError::Absent`].
    pub fn enable_defect(&self, _: &'static Defect) -> Result<(), SetError> {
        Err(SetError::Absent)
    }

    /// Returns [`SetError::Absent`].
    pub fn enable_defect_id(&self, _id: &str) -> Result<(), SetError> {
        Err(SetError::Absent)
    }

    /// Returns an empty list.
    pub fn hits(&self) -> Vec<SiteCount> {
        Vec::new()
    }

    /// Returns an empty list.
    pub fn configured(&self) -> Vec<(&'static Site, Actions)> {
        Vec::new()
    }

    /// Returns an empty list.
    pub fn enabled_defects(&self) -> Vec<DefectCount> {
        Vec::new()
    }
}
