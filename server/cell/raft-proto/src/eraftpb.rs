//! The messages, with the names of `eraftpb.proto`, which documents each field.

use bytes::Bytes;

macro_rules! enums {
    ($($name:ident: $first:ident $($other:ident)*;)+) => {$(
        #[allow(missing_docs, reason = "eraftpb.proto explains them")]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name {
            #[default]
            $first,
            $($other,)*
        }
    )+};
}

enums! {
    EntryType: EntryNormal EntryConfChange EntryConfChangeV2;
    ConfChangeTransition: Auto Implicit Explicit;
    ConfChangeType: AddNode RemoveNode AddLearnerNode;
    MessageType: MsgHup MsgBeat MsgPropose MsgAppend MsgAppendResponse MsgRequestVote MsgRequestVoteResponse
        MsgSnapshot MsgHeartbeat MsgHeartbeatResponse MsgUnreachable MsgSnapStatus MsgCheckQuorum MsgTransferLeader
        MsgTimeoutNow MsgReadIndex MsgReadIndexResp MsgRequestPreVote MsgRequestPreVoteResponse;
}

macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty,)+ })+) => {$(
        #[allow(missing_docs, reason = "eraftpb.proto explains them")]
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $name {
            $(pub $field: $type,)+
        }
    )+};
}

messages! {
    Entry {
        entry_type: EntryType,
        term: u64,
        index: u64,
        data: Bytes,
        context: Bytes,
        sync_log: bool,
    }
    SnapshotMetadata {
        conf_state: ConfState,
        index: u64,
        term: u64,
    }
    Snapshot {
        data: Bytes,
        metadata: SnapshotMetadata,
    }
    Message {
        msg_type: MessageType,
        to: u64,
        from: u64,
        term: u64,
        log_term: u64,
        index: u64,
        entries: Vec<Entry>,
        commit: u64,
        commit_term: u64,
        snapshot: Snapshot,
        request_snapshot: u64,
        reject: bool,
        reject_hint: u64,
        context: Bytes,
        deprecated_priority: u64,
        priority: i64,
    }
    HardState {
        term: u64,
        vote: u64,
        commit: u64,
    }
    ConfState {
        voters: Vec<u64>,
        learners: Vec<u64>,
        voters_outgoing: Vec<u64>,
        learners_next: Vec<u64>,
        auto_leave: bool,
    }
    ConfChange {
        change_type: ConfChangeType,
        node_id: u64,
        context: Bytes,
        id: u64,
    }
    ConfChangeSingle {
        change_type: ConfChangeType,
        node_id: u64,
    }
    ConfChangeV2 {
        transition: ConfChangeTransition,
        changes: Vec<ConfChangeSingle>,
        context: Bytes,
    }
}

impl Snapshot {
    /// Returns whether the snapshot covers no entry.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.metadata.index == 0
    }
}

macro_rules! accessor {
    (copy $name:ident $field:ident $type:ty) => {
        pub fn $name(&self) -> $type {
            self.$field
        }
    };
    (get $name:ident $field:ident $type:ty) => {
        pub fn $name(&self) -> &$type {
            &self.$field
        }
    };
    (edit $name:ident $field:ident $type:ty) => {
        pub fn $name(&mut self) -> &mut $type {
            &mut self.$field
        }
    };
    (set $name:ident $field:ident $type:ty) => {
        pub fn $name(&mut self, value: $type) {
            self.$field = value;
        }
    };
    (take $name:ident $field:ident $type:ty) => {
        pub fn $name(&mut self) -> $type {
            core::mem::take(&mut self.$field)
        }
    };
}

macro_rules! accessors {
    ($($message:ident.$field:ident: $type:ty = $($how:ident $name:ident),+;)+) => {$(
        #[allow(missing_docs, clippy::missing_const_for_fn, reason = "they do what their names say")]
        impl $message {
            $(accessor!($how $name $field $type);)+
        }
    )+};
}

// Only the accessors that `raft` and the cell use.
accessors! {
    Entry.entry_type: EntryType = copy get_entry_type, set set_entry_type;
    Entry.term: u64 = copy get_term;
    Entry.index: u64 = copy get_index;
    Entry.data: Bytes = get get_data, take take_data;
    SnapshotMetadata.conf_state: ConfState = get get_conf_state, take take_conf_state, edit mut_conf_state, set set_conf_state;
    Snapshot.metadata: SnapshotMetadata = get get_metadata, edit mut_metadata, take take_metadata;
    Message.msg_type: MessageType = copy get_msg_type, set set_msg_type;
    Message.index: u64 = copy get_index, set set_index;
    Message.commit: u64 = set set_commit;
    Message.context: Bytes = take take_context;
    Message.entries: Vec<Entry> = edit mut_entries, set set_entries, take take_entries;
    Message.snapshot: Snapshot = get get_snapshot, edit mut_snapshot, set set_snapshot, take take_snapshot;
    ConfState.voters: Vec<u64> = get get_voters, set set_voters;
    ConfState.learners: Vec<u64> = get get_learners, set set_learners;
    ConfState.voters_outgoing: Vec<u64> = get get_voters_outgoing, set set_voters_outgoing;
    ConfState.learners_next: Vec<u64> = get get_learners_next, set set_learners_next;
    ConfChange.change_type: ConfChangeType = set set_change_type;
    ConfChangeSingle.change_type: ConfChangeType = copy get_change_type;
}
