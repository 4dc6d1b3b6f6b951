//! The knobs of the simulated disks and links, and of a run's length.
//!
//! A system may define knobs with the same names, to give them other defaults.

use runs::plan::{Between, Nanos, Ratio, Size};

const NO_TIME: Between = Between::new(Nanos::ZERO, Nanos::ZERO);
const SLOWEST: Between = Between::new(Nanos::secs(10), Nanos::secs(10));

runs::knobs! {
    /// How long a frame travels on a healthy link.
    NET_DELAY "net.delay": Between = Between::new(Nanos::micros(100), Nanos::micros(500)), NO_TIME => SLOWEST;
    /// The share of lossy frames that every link drops.
    NET_LOSS "net.loss": Ratio = Ratio::ZERO, Ratio::ZERO => Ratio::ONE;
    /// The share of lossy frames that every link delivers twice.
    NET_DUPLICATE "net.duplicate": Ratio = Ratio::ZERO, Ratio::ZERO => Ratio::ONE;
    /// The share of lossy frames that later frames may overtake.
    NET_REORDER "net.reorder": Ratio = Ratio::ZERO, Ratio::ZERO => Ratio::ONE;
    /// How many bytes a link carries per second in each direction. With 0, there is no limit.
    NET_CAPACITY "net.capacity": Size = Size(0), Size(0) => Size::mib(10_240);
    /// How long a read takes.
    DISK_READ "disk.read": Between = NO_TIME, NO_TIME => SLOWEST;
    /// How long a write takes.
    DISK_WRITE "disk.write": Between = NO_TIME, NO_TIME => SLOWEST;
    /// How long it takes to open, create, rename, remove or list files.
    DISK_NAMES "disk.names": Between = NO_TIME, NO_TIME => SLOWEST;
    /// How long a sync takes.
    DISK_SYNC "disk.sync": Between = NO_TIME, NO_TIME => SLOWEST;
    /// The size of a disk. With 0, there is no limit.
    DISK_CAPACITY "disk.capacity": Size = Size(0), Size(0) => Size::mib(1_048_576);
    /// The faults end after this time at the earliest.
    RUN_FOR "run.for": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(600);
    /// The run fails without progress this long after the faults end. With 0s, such a run only proves nothing.
    RECOVERS_WITHIN "run.recovers-within": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(600);
}
