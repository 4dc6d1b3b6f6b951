//! The requests of clients and operators.

use std::io;

use tokio::sync::oneshot;

use super::{Node, Release, SETTINGS_PATH};
use crate::{
    Fact, defect, files,
    state::{Command, State},
    wire::{Reply, Request},
};

impl Node {
    pub(super) async fn handle_request(&mut self, request: Request, client: oneshot::Sender<Reply>) -> io::Result<()> {
        match request {
            Request::Read { key } => self.propose(key, Command::Read { key }, client),
            Request::Write { key, value } => self.propose(key, Command::Write { key, value }, client),
            Request::Split { key } if self.groups.contains_key(&key) => respond(client, Reply::Refused),
            Request::Split { key } => {
                let State { range, epoch, .. } = &self.group_of(key).state;
                let command = Command::Split { key, end: range.end, epoch: *epoch };
                self.propose(key, command, client);
            }
            Request::Compact => respond(client, self.compact().await?),
            Request::Release => respond(client, Reply::Release(self.config.release)),
            Request::Finalize => respond(client, self.finalize().await?),
            Request::Recover { voters } => respond(client, self.recover(voters).await?),
        }
        Ok(())
    }

    fn propose(&mut self, key: u64, command: Command, client: oneshot::Sender<Reply>) {
        let group = self.group_of(key);
        if group.state.range.contains(&key) {
            group.propose(&command, client);
        } else {
            // Ranges exclude their end, so none contains the largest key.
            respond(client, Reply::Refused);
        }
    }

    async fn compact(&mut self) -> io::Result<Reply> {
        // A pending snapshot message names a file that is about to become garbage, so its transfer must start first.
        self.handle_ready().await?;
        let format = self.format();
        for group in self.groups.values_mut() {
            group.compact(format).await?;
        }
        self.may_have_garbage = true;
        Ok(Reply::Done)
    }

    async fn finalize(&mut self) -> io::Result<Reply> {
        if self.config.release == Release::V1_0 {
            return Ok(Reply::Refused);
        }
        self.settings.is_finalized = true;
        self.save_settings().await?;
        self.env.emit(Fact::Finalized {});
        Ok(Reply::Done)
    }

    /// Restarts all groups with fewer voters, without asking a quorum.
    async fn recover(&mut self, voters: Vec<u64>) -> io::Result<Reply> {
        if !voters.contains(&self.config.id) || !voters.iter().all(|voter| self.settings.voters.contains(voter)) {
            return Ok(Reply::Refused);
        }
        self.settings.voters = voters;
        if !reenact::failpoints::defect!(self.env.points, defect::UNSAVED_VOTERS) {
            self.save_settings().await?;
        }
        self.open_groups().await?;
        self.env.emit(Fact::Recovered { voters: self.settings.voters.len() as u64 });
        Ok(Reply::Done)
    }

    async fn save_settings(&self) -> io::Result<()> {
        files::replace(&self.env, SETTINGS_PATH, files::encode(&self.settings)).await
    }
}

fn respond(client: oneshot::Sender<Reply>, reply: Reply) {
    let _ = client.send(reply); // The client may be gone.
}
