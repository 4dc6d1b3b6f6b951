//! Stands in for `protobuf-src`, which compiles protoc from C++. This one names the installed protoc.

use std::path::PathBuf;

pub fn protoc() -> PathBuf {
    "/usr/bin/protoc".into()
}

pub fn include() -> PathBuf {
    "/usr/include".into()
}
