//! A test cluster of raft-rs nodes with in-memory storage. They exchange messages only when a test says so.

use raft::{
    Config, GetEntriesContext, RawNode, Storage,
    eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType},
    storage::MemStorage,
};

pub type Node = RawNode<MemStorage>;

pub const ELECTION_TICKS: usize = 10;

/// Creates a node with an empty log.
pub fn node(id: u64, voters: &[u64], learners: &[u64]) -> Node {
    node_with(Config { id, ..Config::default() }, voters, learners)
}

pub fn node_with(config: Config, voters: &[u64], learners: &[u64]) -> Node {
    let config = Config { election_tick: ELECTION_TICKS, heartbeat_tick: 1, ..config };
    let storage = MemStorage::new_with_conf_state((voters.to_vec(), learners.to_vec()));
    RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).expect("the configuration is valid")
}

/// Writes and applies everything that a node has ready, and returns its messages.
pub fn handle_ready(node: &mut Node) -> Vec<Message> {
    let mut messages = Vec::new();
    while node.has_ready() {
        let mut ready = node.ready();
        messages.append(&mut ready.take_messages());
        let storage = node.store().clone();
        if !ready.snapshot().is_empty() {
            storage.wl().apply_snapshot(ready.snapshot().clone()).expect("the snapshot is newer than the log");
        }
        storage.wl().append(ready.entries()).expect("memory does not fail");
        if let Some(hard) = ready.hs() {
            storage.wl().set_hardstate(hard.clone());
        }
        messages.append(&mut ready.take_persisted_messages());
        apply(node, &ready.take_committed_entries());
        let mut light = node.advance(ready);
        messages.append(&mut light.take_messages());
        apply(node, &light.take_committed_entries());
        node.advance_apply();
    }
    messages
}

/// Applies the membership changes among committed entries. Other entries have no effect.
pub fn apply(node: &mut Node, committed: &[Entry]) {
    for entry in committed {
        if entry.get_entry_type() == EntryType::EntryConfChange {
            let mut change = ConfChange::default();
            protobuf::Message::merge_from_bytes(&mut change, &entry.data).expect("the entry has a change");
            node.apply_conf_change(&change).expect("the change was accepted when it was proposed");
        }
    }
}

/// Lets nodes exchange messages until all of them are silent. Messages to other nodes are lost.
pub fn exchange(nodes: &mut [&mut Node]) {
    loop {
        let messages: Vec<Message> = nodes.iter_mut().flat_map(|node| handle_ready(node)).collect();
        if messages.is_empty() {
            return;
        }
        for message in messages {
            if let Some(node) = nodes.iter_mut().find(|node| node.raft.id == message.to) {
                let _ = node.step(message);
            }
        }
    }
}

/// Delivers the messages that are for this node, and returns its answers.
pub fn deliver(messages: &[Message], node: &mut Node) -> Vec<Message> {
    let id = node.raft.id;
    for message in messages.iter().filter(|message| message.to == id) {
        node.step(message.clone()).expect("the node knows the sender");
    }
    handle_ready(node)
}

/// The only message of this type to this node.
pub fn only(messages: &[Message], kind: MessageType, to: u64) -> Message {
    let mut found = messages.iter().filter(|message| message.get_msg_type() == kind && message.to == to);
    let message = found.next().expect("there is such a message");
    assert!(found.next().is_none(), "there is only one");
    message.clone()
}

pub fn removal_of(id: u64) -> ConfChange {
    let mut change = ConfChange { node_id: id, ..ConfChange::default() };
    change.set_change_type(ConfChangeType::RemoveNode);
    change
}

/// The data of all entries that the node knows to be committed.
pub fn committed(node: &Node) -> Vec<Vec<u8>> {
    let log = &node.raft.raft_log;
    let entries = node.store().entries(log.first_index(), log.committed + 1, None, GetEntriesContext::empty(false));
    entries.expect("the log is in memory").iter().map(|entry| entry.data.to_vec()).collect()
}
