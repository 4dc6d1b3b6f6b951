//! The allowlist of environment variables whose values Reenact may write to disk, for example into a plan.
//!
//! Neither a name's prefix nor a value's shape proves that a variable holds no secret: `LANGFUSE_SK` starts like
//! `LANG`, and a PIN is as short as a flag. So only the exact names in these lists qualify. Variables for arbitrary
//! options, such as `PYTEST_ADDOPTS`, `RUSTFLAGS` and `CC`, do not, because an option can be a secret.

/// The environment variables that name directories or programs, separated by spaces. Plans may record their values.
const PATH_VARIABLES: &str = "\
    CARGO CARGO_HOME CARGO_TARGET_DIR CLASSPATH CONDA_PREFIX DOTNET_ROOT GEM_HOME GEM_PATH GOBIN GOCACHE GOMODCACHE \
    GOPATH GOROOT HOME JAVA_HOME LD_LIBRARY_PATH LIBRARY_PATH NODE_PATH PATH PERL5LIB PKG_CONFIG_PATH PYENV_ROOT \
    PYTHONHOME PYTHONPATH PYTHONPYCACHEPREFIX PYTHONUSERBASE RUSTUP_HOME SHELL SSL_CERT_DIR SSL_CERT_FILE TEMP TMP \
    TMPDIR VIRTUAL_ENV XDG_CACHE_HOME XDG_CONFIG_HOME XDG_DATA_HOME XDG_RUNTIME_DIR XDG_STATE_HOME";

/// The environment variables that configure the shell, the locale, compilers, runtimes and test runners, separated by
/// spaces. Plans may record their values, unless a value appears to quote a secret.
const SETTING_VARIABLES: &str = "\
    CI COLORTERM COLUMNS FORCE_COLOR GITHUB_ACTIONS LINES LOGNAME NO_COLOR TERM TZ USER \
    LANG LANGUAGE LC_ADDRESS LC_ALL LC_COLLATE LC_CTYPE LC_IDENTIFICATION LC_MEASUREMENT LC_MESSAGES LC_MONETARY \
    LC_NAME LC_NUMERIC LC_PAPER LC_TELEPHONE LC_TIME \
    OMP_NUM_THREADS \
    CARGO_BUILD_JOBS CARGO_BUILD_TARGET CARGO_INCREMENTAL CARGO_TERM_COLOR NEXTEST_PROFILE \
    NEXTEST_RETRIES NEXTEST_TEST_THREADS RUSTUP_TOOLCHAIN RUST_BACKTRACE RUST_LOG RUST_MIN_STACK \
    RUST_TEST_NOCAPTURE RUST_TEST_THREADS TOKIO_WORKER_THREADS \
    CGO_ENABLED GO111MODULE GOAMD64 GOARCH GODEBUG GOEXPERIMENT GOGC \
    GOMAXPROCS GOOS GOTOOLCHAIN GOTRACEBACK \
    NODE_ENV \
    CONDA_DEFAULT_ENV PYENV_VERSION PYTEST_DISABLE_PLUGIN_AUTOLOAD PYTEST_PLUGINS PYTHONASYNCIODEBUG \
    PYTHONDEVMODE PYTHONDONTWRITEBYTECODE PYTHONFAULTHANDLER PYTHONHASHSEED PYTHONIOENCODING PYTHONNOUSERSITE \
    PYTHONOPTIMIZE PYTHONUNBUFFERED PYTHONUTF8 PYTHONWARNINGS";

/// The environment variables that cargo sets from a package's manifest, separated by spaces.
const CARGO_PACKAGE_VARIABLES: &str = "\
    CARGO_PKG_AUTHORS CARGO_PKG_DESCRIPTION CARGO_PKG_HOMEPAGE CARGO_PKG_LICENSE CARGO_PKG_LICENSE_FILE CARGO_PKG_NAME \
    CARGO_PKG_README CARGO_PKG_REPOSITORY CARGO_PKG_RUST_VERSION CARGO_PKG_VERSION CARGO_PKG_VERSION_MAJOR \
    CARGO_PKG_VERSION_MINOR CARGO_PKG_VERSION_PATCH CARGO_PKG_VERSION_PRE";

/// Whether a plan may contain the value of a variable that a test inherits from the user's shell. Only allowlisted
/// names qualify, because any other variable might hold a secret.
pub fn may_record(name: &str, value: &str) -> bool {
    // A build would expand `$PROJECT` in a recorded value.
    if value.contains('$') {
        return false;
    }
    // Some settings, such as the filters of `RUST_LOG`, can quote a secret.
    let may_hold_secret = || value.contains('@') || value.contains("://") || super::has_secret_word(value);
    is_listed(PATH_VARIABLES, name) || (is_listed(SETTING_VARIABLES, name) && !may_hold_secret())
}

/// Whether cargo sets this environment variable from a package's manifest, like `CARGO_PKG_NAME`.
pub fn describes_cargo_package(name: &str) -> bool {
    is_listed(CARGO_PACKAGE_VARIABLES, name)
}

/// Whether the space-separated list `names` contains exactly `name`.
fn is_listed(names: &str, name: &str) -> bool {
    names.split(' ').any(|listed| listed == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_with_a_listed_name_are_recorded() {
        for (name, value) in [("PATH", "/no/such:/bin"), ("CI", "true"), ("LANG", "de_DE.UTF-8"), ("LC_ALL", "C")] {
            assert!(may_record(name, value), "{name}");
        }
        for (name, value) in [
            ("SHOP", "sesame-opens"),
            ("SHOP_CODE", "1234"),
            ("LANGFUSE_SK", "sesame-opens"),
            ("LC_SHOP", "sesame-opens"),
            ("HOOK_PATH", "/tmp:sesame-opens"),
            ("PYTEST_ADDOPTS", "--db=sesame"),
            ("NODE_OPTIONS", "--title=sesame"),
            ("GOFLAGS", "-ldflags=-X=main.db=sesame"),
            ("RUSTFLAGS", "--cfg sesame"),
            ("CFLAGS", "-DDB=sesame"),
            ("RUST_LOG", "[{url=postgres://ann:sesame@host}]"),
        ] {
            assert!(!may_record(name, value), "{name}={value}");
        }
    }
}
