//! Tests the command line as a real binary, with a tiny system and real worker processes.

mod blame;
mod campaigns;
mod corpora;
mod histories;
mod obligations;
mod outputs;
mod program;
mod repeats;
mod runs;
mod setups;
mod usage;
mod workers;
