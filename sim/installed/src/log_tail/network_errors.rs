//! Recognises the messages with which programs report a failed connection.

/// How a connection has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkError {
    /// The peer did not answer in time.
    Timeout,
    /// No connection was made.
    Unreachable,
    /// The peer closed or reset it.
    Closed,
}

/// The first match counts. Each error is in lower case and written as one word.
const WORDS: [(NetworkError, &str); 3] = [
    (NetworkError::Timeout, "timedout i/otimeout timeouterror timeoutexception timeout_waiting deadlineexceeded"),
    (
        NetworkError::Unreachable,
        "connectionrefused econnrefused isunreachable ehostunreach noroutetohost nosuchhost nameresolution \
         nameorservicenotknown unknownhost getaddrinfo couldnotconnect cannotconnect can'tconnect failedtoconnect \
         unabletoconnect connectexception dialtcp fetchfailed",
    ),
    (
        NetworkError::Closed,
        "connectionreset econnreset brokenpipe connectionclosed closedtheconnection connectionterminated \
         connectionlost lostconnection connectionerror socketexception remotedisconnected sockethangup",
    ),
];

impl NetworkError {
    pub fn named_in(message: &str) -> Option<Self> {
        let compact = message.to_lowercase().replace(' ', "");
        let found = WORDS.iter().find(|(_, words)| words.split_whitespace().any(|word| compact.contains(word)));
        // Without spaces, `the pipeline` would contain this name too.
        found.map(|(error, _)| *error).or(message.contains("EPIPE").then_some(Self::Closed))
    }
}
