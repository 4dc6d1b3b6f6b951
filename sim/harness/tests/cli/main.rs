//! The command line as a real program, with a tiny system and real worker processes.

mod campaigns;
mod corpora;
mod histories;
mod obligations;
mod program;
mod runs;
mod usage;
