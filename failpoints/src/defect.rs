//! Historic defects: bugs of published releases that can be switched on in a node.
//!
//! This file defines only the switch. The scenario that reproduces a defect, and the checker that finds it, are not
//! part of the node.

/// A list of historic defects.
pub type DefectTable = &'static [&'static Defect];

/// A historic defect. It has no size in a build without points.
#[derive(Debug)]
pub struct Defect {
    #[cfg(feature = "points")]
    about: About,
}

#[cfg(feature = "points")]
#[derive(Debug)]
struct About {
    id: &'static str,
    upstream: &'static str,
    mechanism: &'static str,
    doc: &'static str,
    key: u64,
}

#[cfg(feature = "points")]
impl Defect {
    /// Used by `defects!`.
    pub const fn new(id: &'static str, upstream: &'static str, mechanism: &'static str, doc: &'static str) -> Self {
        Self { about: About { id, upstream, mechanism, doc, key: crate::site::key(id) } }
    }

    /// The id in plans, for example `tikv-17405`.
    pub const fn id(&self) -> &'static str {
        self.about.id
    }

    /// The upstream issue, for example `tikv#17405`.
    pub const fn upstream(&self) -> &'static str {
        self.about.upstream
    }

    /// The cause in one line.
    pub const fn mechanism(&self) -> &'static str {
        self.about.mechanism
    }

    /// The effect.
    pub fn doc(&self) -> &'static str {
        self.about.doc.trim()
    }

    pub(crate) const fn key(&self) -> u64 {
        self.about.key
    }
}

#[cfg(not(feature = "points"))]
impl Defect {
    /// Stands for every defect in a build without points.
    pub const ABSENT: Self = Self {};

    /// Empty: this build has no names.
    pub const fn id(&self) -> &'static str {
        ""
    }

    /// Empty: this build has no names.
    pub const fn upstream(&self) -> &'static str {
        ""
    }

    /// Empty: this build has no names.
    pub const fn mechanism(&self) -> &'static str {
        ""
    }

    /// Empty: this build has no names.
    pub fn doc(&self) -> &'static str {
        ""
    }
}

/// How often the code of a defect was reached.
#[derive(Clone, Copy, Debug)]
pub struct DefectCount {
    /// The defect.
    pub defect: &'static Defect,
    /// How often the code was reached while the defect was on.
    pub reached: u64,
    /// How often the defect changed the behaviour of the node.
    pub acted: u64,
}
