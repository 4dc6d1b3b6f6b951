//! The message fragments that other tests match, where no `--json` field distinguishes a cause from a similar one.

// For `assertions`.
pub const NEVER_HELD: &str = "NEVER held";
pub const HELD_IN_200_RUNS: &str = "held in 200 runs";
pub const NO_DRIVER: &str = "has no driver";
pub const COMMAND_OUTSIDE_TEMPLATE: &str = "`finally_a` is in no template";
pub const FAULTS_STOPPED: &str = "a program has stopped faults";

// For `blame`.
pub const COMMAND_MAY_BE_WRONG: &str = "or its command is wrong";

// For `cache`.
pub const TRACE_DIFFERS: &str = "differs";

// For `chains`.
pub const FAULT_LASTED: &str = "a fault lasted";
pub const FAULTS_END: &str = "all faults end";

// For `comebacks`.
pub const CRASHED_IN: &str = "crashed in";
pub const PROCESS_CRASHES: &str = "one of its processes crashes: fatal error: unlock of unlocked mutex";

// For `command_line`.
pub const NO_SYSTEM_FILE: &str = "name a system file";
pub const SHRINK_FIRST: &str = "run `shrink`; it prints an entry for `known`";
pub const KNOWN_NOT_MET: &str = "no run hit the known failure \"mended*long ago\"";
pub const KNOWN_ON_PAGE: &str = "Known: the system file lists them";
pub const OTHER_SYSTEM_FILE: &str = "another system file";
pub const FOUR_SEEDS_MERGED: &str = "2 of them new; 4 seeds added";
pub const NO_SEEDS_MERGED: &str = "no seeds added";
pub const CANNOT_COPY: &str = "cannot copy";
pub const KNOWN_FAILURE_LINE: &str = "\nknown failure: ";
pub const SKIPPED_AS_KNOWN: &str = "<skipped message=\"known failure: ";
pub const ROWS_OF_BENCH: [&str; 5] = ["\nruns ", "\nfaults ", "\nsimulated machines ", "\nreal kernel ", "\nratio "];
pub const LEVELS_OF_SUPPORT: [&str; 4] = ["Supported", "Partly", "Refused", "Missing"];

// For `commands`.
pub const SIX_EQUAL_TRACES: &str = "6 of 6 plans gave equal traces";
pub const NO_SUCH_FILE: &str = "no such file";
pub const SUGGESTS_DB: &str = "did you mean `db`?";

// For `compilers`.
pub const SUM_NEVER_REACHED: &str = "never reached: sum";
pub const FLUSH_LOG_INLINED: &str = "because it is inlined: flush_log";
pub const CHECKS_OWN_CODE: &str = "starts only without breakpoints";
pub const TWO_OF_THREE_REACHED: &str = "2 of 3 functions reached";
pub const REPAIR_NEVER_REACHED: &str = "never reached: shop/store.Repair";
pub const SMALL_INLINED: &str = "it is inlined: shop/store.Small";
pub const ONLY_A_WRAPPER: &str = "is only a wrapper";

// For `containers`.
pub const OTHER_IMAGE: &str = "image";
pub const OTHER_VARIABLE: &str = "variable";
pub const PORTS_IGNORED: &str = "these keys have no effect: ports";
pub const WAITS_FOR_JOB: &str = "`a_user` waits in vain for `job`";
pub const IMAGE_REPLACED: &str = "is now the image";

// For `copies`.
pub const RANGE_OF_COPIES: &str = "from 1 to 2";
pub const LAST_READ: &str = "on the last read of the client, \"k";
pub const ALL_PARTS: &str = "on all parts together, \"k";
pub const ONE_PART: &str = "on db, \"k";
pub const CAS_SAYS_NO: &str = "says no, although the key had";

// For `crash_points`.
pub const NO_PROOF: &str = "a pass is not a proof";
pub const EMPTY_LIST: &str = "needs a value";
pub const HITS_IN_SUMMARY: &str = " crash points (";
pub const CRASH_POINTS_ON_PAGE: [&str; 3] = ["db: file-renamed state", "kill of one 1 time", "not a proof"];

// For `dates`.
pub const FORM_OF_DATE: &str = "write a date such as";

// For `differences`.
pub const HAS_CHANGED: &str = "has changed";
pub const SCHEMA_IS_NEWER: &str = "/here/src/schema is now newer than /here/generated";
pub const FIRST_DIFFERENCE: &str = "first differing event: ";
pub const NO_TIME_TO_SHRINK: &str = "the time ran out after 0 attempts, and no step was removed";

// For `evidence`.
pub const NO_FAILED_RECORDING: &str = "no recording run has a new failure";
pub const ACQUIRE_GIVES_0: &str = "`acquire` gives 0";

// For `fixes`.
pub const IMAGE_MOVED: &str = "the image `target/db.tar` is now";
pub const NOTES_ARE_NEW: &str = "notes.txt is new beside";
pub const FILE_IS_GONE: &str = "a file is missing beside";
pub const SCRIPT_CHANGED: &str = "/here/serve has changed";
pub const WORD_CHANGED: &str = "the variable `WORD` has changed";
pub const MOUNT_CHANGED: &str = "/here/mounted has changed";

// For `functions`.
pub const HOLD_IN_CLEAR_LOG: &str = "db: <this thread waits 250ms in `clear_log`>";
pub const CLIENT_WRITES: &str = "client: writes";
pub const SET_UP: &str = "set-up";
pub const ADDRESS_OF_OTHER_BUILD: &str = "an address holds for one build only";
pub const SELECTED_BY_LOADER: &str = "or selected by the loader";
pub const STRIPPED: &str = "without stripping";

// For `generated`.
pub const LOST_TRANSFERS: &str = "lost transfers";

// For `loops`.
pub const NO_SYSTEM_CALL: &str = "`loops` on `test` makes no system call";

// For `losses`.
pub const CALLS_ADD: &str = "calls add";
pub const LAST_COPY_LOST: &str = "was the last machine with data";

// For `moments`.
pub const OPEN_COMMAND: &str = "Open:";
pub const INTERRUPTED: &str = "interrupted after";
pub const SLEEP_ON_PLAIN: &str = "# sleep on plain";
pub const KEEPER_ON_BOXED: &str = "# keeper on boxed";
pub const SERVER_ON_DB: &str = "# server on db";
pub const GETS_POWER: &str = "it gets power for your commands";
pub const RUN_PASSED: &str = "the run has passed";
pub const STATUS_3: &str = "[status 3]";
pub const FILES_OF_DB: &str = "The files of `db`";
pub const FILES_OF_OTHER: &str = "The files of `other`";

// For `needs`.
pub const SEEDS_IGNORED: &str = "seeds ignored";
pub const LAST_PLAN_STAYS: &str = "the last plan of its cause";

// For `network`.
pub const FORM_OF_SRV: &str = "a name in quotes and a port";

// For `operator`.
pub const NO_NUMBER: &str = "prints `many`, which is no number";
pub const NO_OUTPUT: &str = "prints nothing";
pub const INVARIANT_FAILS_EARLY: &str = "before any fault, the invariant `it` of `db-1` fails";
pub const SUGGESTS_LEADER: &str = "did you mean `leader`";

// For `own_tests`.
pub const THREAD_DELAYED: &str = "<a thread";
pub const ONLY_EXIT_STATUS: &str = "saw only the exit status";
pub const NOT_SET_HERE: &str = "are not set here: ";
pub const MAY_HAVE_SKIPPED: &str = "passes with 1 seed, but Reenact cannot tell whether it skipped cases";
pub const PASSES_WITHOUT_DOCTESTS: &str = "passes with 1 seed, but its doctests were not simulated";
pub const DOCTEST_NOT_SIMULATED: &str = "1 doctest passed, but ran only without the simulation";
pub const CANNOT_START_PROGRAM: &str = "it cannot start a program";
pub const NO_CASE: &str = "has run no case";
pub const EMPTY_TEST: &str = "would check nothing";
pub const NEVER_TALKED: &str = "never talked to a machine";
pub const STEPS_WITHOUT_SYSTEM: &str = "steps need a system";
pub const TESTS_DO_NOT_COMPILE: &str = "cannot compile the tests";

// For `promises`.
pub const FEW_SUCCESSES: &str = "while no fault lasted, only";
pub const NO_CAS_SUCCEEDED: &str = "no cas succeeded";
pub const OTHER_HAS_VALUE: &str = "; db has \"v";
pub const OTHERS_AGREE: &str = "; the other machines return the same";

// For `python`.
pub const NO_READABLE_KEY: &str = "no key can be read at the end";
pub const NO_FUNCTION: &str = "has no function";
pub const STEP_TIMES_OUT: &str = "it did not end within 1s; last words";

// For `races`.
pub const GOROUTINE_HELD: &str = "this goroutine waits 1s in `main.(*store).clearLog`";
pub const IS_WRITE_INLINED: &str = "the compiler has inlined `main.isWrite`";

// For `reports`.
pub const FILE_RENAMED: &str = "`state` is missing because the program of `db` renamed it to `old` during the set-up";
pub const NAME_NOT_SYNCED: &str = "` is missing because its name was not synced before the power loss at 2.000s";

// For `search`.
pub const UNUSED_RELEASE: &str = "uses no program from this directory";
pub const CHOICE_EMPTY_IN_ONCE: &str = "`SIZE` is empty in `once` of `db`";
pub const REAL_TIME: &str = "real time";

// For `setup`.
pub const BUSY_PROGRAM: &str = "`cat` on `hog`";
pub const NO_REMOVE_SUCCEEDED: &str = "no remove succeeded";
pub const VALUE_ALONE: &str = "it must give the value alone";
pub const DUMP_FAILS: &str = "`dump` fails for `db`";
pub const FORM_OF_DUMP: &str = "it must print only lines `KEY VALUE`";
pub const NO_WRITE_SUCCEEDED: &str = "no write succeeded";
pub const NO_OPERATIONS: &str = "prints no operations";
pub const UNFLUSHED: &str = "flush the output";
pub const LINE_BREAK_IN_VALUE: &str = "a value with a line break";

// For `shrinking`.
pub const ONE_STEP_LEFT: &str = "1 of 15 steps left";
pub const BEFORE_ATTEMPTS: &str = " left after ";

// For `survival`.
pub const SCRIPT_FOLLOWS: &str = "as a script";
pub const STATE_UNCHANGED: &str = "never changed a line";
pub const STATE_KEEPS_CHANGING: &str = "keeps changing while the clients stand still";
pub const KNOWN_ACCEPTS: &str = "`known` accepts it";
pub const FILE_WITHOUT_OPERATION: &str = "ops/a.txt has no operation";
pub const NOTHING_GENERATED: &str = "the output of `generate` has no operation";

// For `sweeps`.
pub const SWEEP_OF_ALL: &str = "with a power loss of every machine at ";
pub const FOUND_BY_SWEEP: &str = "the sweep has found this";
pub const SWEEP_OF_ONE: &str = "a power loss of db-2 at";

// For `workloads`.
pub const READS_WITHOUT_ACCOUNT: &str = "reads without any account, which may be stale";
pub const NO_FOLLOW_SUCCEEDED: &str = "no `follow` succeeded, although no fault occurred: it gives []";
pub const NO_PUT_SUCCEEDED: &str = "no `put` succeeded";
pub const NO_TRANSACTION_SUCCEEDED: &str = "no `transact` succeeded";
pub const FORM_OF_SUM: &str = "but must give one number";
pub const TOO_FEW_ACCOUNTS: &str = "open at least two accounts";
pub const FORM_OF_TOKEN: &str = "`acquire` gives no number";
pub const NO_SUCCESSES: &str = "while no fault lasted, only 0 of";
pub const TAKE_MAY_REMOVE: &str = "may have removed (1); add `acknowledge`";
pub const ADD_TALKS_TO_NO_ONE: &str = "`add` succeeds, although it talks to no machine";
pub const STORY: [&str; 5] = [
    "what happened to the element ",
    "sends it",
    "db receives it from client",
    "db writes it to `log`",
    "last seen intact",
];
pub const STALE_READ_STORY: [&str; 3] = ["<- the read returns it", "<- the read misses it", "relay answers the read"];
pub const REFUTED_STEP: &str = "also occurs without step 1";
pub const TRIGGERING_FAULT: &str = "cause (confirmed by experiment)";
pub const LOST_WRITES_HINT: &str = "unsynced writes are the cause";
pub const CLIENT_RETRIES: &str = "retries a write";
pub const CLIENT_HIDES_ERROR: &str = "hides an error";
pub const ONLY_LATE: &str = "it is only late";
pub const STILL_MISSING: &str = "it is still missing";
pub const WAITED: &str = "Reenact waited 4";
pub const WORKER_LOGS: &str = "worker logs `took ";
pub const JOB_NOT_DONE: &str = "was accepted, but";

// For `tools`.
pub const TOOL_TEMPLATE: &str = "init command";
