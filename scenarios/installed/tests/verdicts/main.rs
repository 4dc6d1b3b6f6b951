//! Tests the commands and their verdicts on small systems of installed programs, which run the `keeper` test server.
//!
//! The README's test command runs the tests that `ci/src/quick.rs` lists. The slow tests in `python` and `races` belong
//! to the `systems` step, and the other slow tests to `slow-tests`.

mod assertions;
mod blame;
mod breadth;
mod cache;
mod calls;
mod cases;
mod chains;
mod comebacks;
mod command_line;
mod commands;
mod compilers;
mod containers;
mod copies;
mod counter;
mod crash_points;
mod dates;
mod differences;
mod ends;
mod evidence;
mod excuses;

mod failures;
mod fixes;
mod focus;
mod folder;
mod functions;
mod generated;
mod grammar;
mod holds;
mod image;
mod inputs;
mod isolation;
mod jobs;
mod kernels;
mod last_checks;
mod loops;
mod losses;
mod lost_status;
mod moments;
mod needs;
mod network;
mod obligations;
mod operator;
mod outcome;
mod own_tests;
mod progress;
mod promises;
mod python;
mod races;
mod reports;
mod runners;
mod sdk;
mod search;
mod secrets;
mod sequences;
mod setup;
mod shards;
mod shrinking;
mod stalls;
mod steps;
mod stories;
mod streams;
mod subjects;
mod surroundings;
mod survival;
mod sweeps;
#[path = "../programs/tested.rs"]
mod tested;
mod vdso;
mod wording;
mod workloads;
mod written;
