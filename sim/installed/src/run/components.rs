//! The components of a run. Each one owns its state, and borrows [`RunState`](super::state::RunState), the state that
//! all of them share.
//!
//! A part never advances simulated time. The loop in `run/world` does that, and calls the parts when something happens.
//!
//! | module | responsibility |
//! |---|---|
//! | `programs` | starts every program of a run, buffers its output and keeps its exit status |
//! | `commands` | turns the system file's commands into programs, with their environment variables |
//! | `containers` | builds the file systems of machines that have a container image, and runs programs in them |
//! | `disks` | gives nodes the disks that their `once` commands prepared |
//! | `forks` | starts Python scripts by forking an interpreter that is already running |
//! | `logs` | reads program output and log files, looks for forbidden texts, and limits their size |
//! | `faults` | tracks the active faults, such as partitions, and applies them to the cluster |
//! | `disturbances` | tracks when faults and outages last affected each machine |
//! | `failpoints` | passes a step's failpoint to a server, and recognises the panics that it causes |
//! | `addresses` | gives machines new addresses |
//! | `sanitizers` | turns off the leak check of sanitizers |
//! | `delays` | delays and stalls threads, as a busy host would |
//! | `computations` | notices when a thread is killed in what may be an endless loop |
//! | `sweep` | saves the disk histories at `sweep` steps, and picks the times of the power losses to try |
//! | `breakpoints` | triggers the steps that wait for a function, and counts function entries |
//! | `calls` | triggers the steps that wait for a system call, and makes that call fail |
//! | `pairs` | records which combinations occurred, such as a restart during a partition, for coverage reports |
//! | `throttle` | slows the network while programs send messages in a tight loop |
//! | `traffic` | ranks the nodes by how much they send |
//! | `servers` | starts and stops the programs under test, and classifies their exits and crashes |
//! | `missing_files` | explains how a file disappeared, if a server's error says that it is missing |
//! | `clients` | runs the client programs of all workloads, tells them which operations to perform, and counts those |
//! | `successes` | decides whether each client operation, such as `write`, still worked after the fault-free first phase |
//! | `replica_reads` | tracks which replicas the final reads reached |
//! | `operator` | queues the admin steps, and tracks the admin commands that are running |
//! | `admin_attempts` | the executions of admin commands that a fault may have damaged |
//! | `invariants` | runs the invariants' commands in the background during the fault phase |
//! | `assertions` | handles the messages that programs send through the Antithesis SDKs |

pub mod addresses;
pub mod admin_attempts;
pub mod assertions;
pub mod breakpoints;
pub mod calls;
pub mod clients;
pub mod commands;
pub mod computations;
pub mod containers;
pub mod delays;
pub mod disks;
pub mod disturbances;
pub mod failpoints;
pub mod faults;
mod forks;
pub mod inbox;
pub mod invariants;
pub mod logs;
pub mod missing_files;
pub mod operator;
pub mod pairs;
pub mod programs;
pub mod replica_reads;
pub mod sanitizers;
pub mod servers;
pub mod successes;
pub mod sweep;
mod throttle;
pub mod traffic;
