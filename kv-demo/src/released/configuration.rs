//! The released items of `kv-config`.

/// Configuration, addresses, key files and terminal output.
pub mod config {
    pub use kv_config::{
        AddrFix, BadAddr, BadSeed, ConfigError, DNS_PORT, FileFlag, Format, HTTP_PORT, HTTP_TOKEN,
        LAN_OPEN, MemberFile, MemberKind, MemberQuery, Mode, NODE_DNS_PORT, NodeFile, NodeOptions,
        Overrides, Phase, Place, Preset, Problem, RESP_PASSWORD, RESP_PORT, SEED_PORT, Seed,
        SeedAddr, SeedPlace, UnknownMode, UnknownPreset, core_mode, everywhere, has_own_key,
        http_ip, is_partial_ip, is_toml, load, load_flags, load_member, load_with_flags, millis,
        own_port, parse, parse_all, pause, read_addr, read_http_addr, read_http_bind, read_switch,
        switch, written_as_text,
    };
    #[doc(hidden)]
    pub use kv_config::{DNS_DOOR_PORT, DOOR_PORT, NodeWishes, door_ip, read_door, read_own_door};

    /// Response bodies of a node's HTTP API, written by the server and read by the commands.
    pub mod answers {
        pub use kv_config::answers::{
            AddressView, BasisView, Change, ChangeKind, HostFault, JOIN_WAIT_MAX_MS, JoinOutcome,
            JoinView, KeyView, KeysView, KnownLeader, LeaderQuery, LeaderView, MemberView,
            MembersView, NameView, OPERATOR, RttView, SeedView, ServiceView, StatusView, StoreView,
            WriteView,
        };
        #[doc(hidden)]
        pub use kv_config::answers::{Known, Question, Reached, Trouble, What};
    }

    /// FNV-1a, 64 bits, with a final mix: a short hash with the same value on every node.
    pub mod fnv {
        pub use kv_config::fnv::Fnv1a;
    }

    /// Encryption keys as text, with their fingerprints and the file that stores a node's keyring.
    pub mod keys {
        pub use kv_config::keys::{
            FINGERPRINT_DIGITS_MIN, FRESH_KEY_LEN, Fingerprint, KeyChange, KeyChangeError, KeyFile,
            KeyFileError, KeyTextError, generate, parse, to_text,
        };
        #[doc(hidden)]
        pub use kv_config::keys::{KeyHolder, KeyManager, KeyStatus, KeyStore, RotationError};
    }

    /// Roles of members according to their tags: nodes of the store, servers of a cell, chats.
    pub mod member_role {
        pub use kv_config::member_role::{
            CELL, DAMAGE, LOST_CELL, OTHERS, ROTATES_KEYS, SERVED_CELL, cells, is_node,
            is_server_of_cell, name_cells, redis_of_cell,
        };
    }

    /// What a gossip member knows about its cluster.
    pub mod membership {
        pub use kv_config::membership::{
            CHANGES_MAX, CONFLICT_SHOWN_MS, ChangeLog, MEMBERS_SHOWN, RttError, StatusBody,
            gossip_status, members_view, now_ms, round_trip, subject,
        };
    }

    /// Readable forms of names, keys and values, which are bytes and nearly always UTF-8.
    pub mod names {
        pub use kv_config::names::{is_called, nearest, readable, start_of, text};
    }

    /// Helper processes of this program, each tied to the life of its parent.
    #[cfg(target_os = "linux")]
    pub mod parts {
        pub use kv_config::child::helper::{
            CleanupProcess, block_signals, exec_command, helper_process, wait_for_parent,
        };
        #[doc(hidden)]
        pub use kv_config::child::helper::{Closer, become_command, listen, outlive, process};
    }

    /// Diagnosis of connections to a wrong port: recognises the service there and names the port to use instead.
    pub mod port_diagnosis {
        pub use kv_config::port_diagnosis::{
            CELL_JOINED, NO_GOSSIP, TlsExchange, diagnose_cell_port, diagnose_node_port, is_cell,
            is_cell_at, read_answer, use_tls, why_not_joined,
        };
        #[doc(hidden)]
        pub use kv_config::port_diagnosis::{
            instead_of_cell, instead_of_node, is_listening, is_node, other_default,
        };
    }

    /// The two names of the program, `kv-demo` and `rumormill`, and the two prefixes of its environment variables.
    pub mod program {
        pub use kv_config::program::{
            PREFERRED_PREFIX, Renaming, VARIABLE_PREFIX, adopt_name, name, rename, variable,
            variable_name,
        };
    }

    /// Resolves seeds to addresses: host names through the system's resolver, services through SRV records.
    pub mod resolve {
        #[doc(hidden)]
        pub use kv_config::resolve::Found;
        pub use kv_config::resolve::{
            ADDRESSES_MAX, Addresses, Lan, LookupResult, ResolveError, Resolver, TARGETS_MAX,
        };

        /// Exchange of a single query and answer with a DNS server.
        pub mod exchange {
            pub use kv_config::resolve::exchange::{by_tcp, by_udp, read, write};
        }
    }

    /// Passwords and bearer tokens that clients must present.
    pub mod secret {
        pub use kv_config::secret::{
            Password, Secret, SecretError, in_environment, is_missing, no_such_file,
        };
    }

    /// Flags that nodes and servers of cells both take, and that reach each of them unchanged.
    pub mod server_options {
        pub use kv_config::server_options::{LogFormat, LogLevel, ServerOptions};
    }

    /// Builds a node's parameters from a preset, a mode and overrides.
    pub mod settings {
        pub use kv_config::settings::{
            IneffectiveSetting, NEIGHBOR, Setting, Settings, Source, WARM, check, core_mode,
            default_compression, default_mode, preset_config,
        };
        #[doc(hidden)]
        pub use kv_config::settings::{Unheeded, base, compresses};
    }

    /// Handlers for signals that ask a process to end or to reload.
    pub mod signals {
        #[doc(hidden)]
        pub use kv_config::signals::{defer_until_handled, exit_until_handled, stop_deferring};
        pub use kv_config::signals::{on_end, on_end_or_reload};
    }

    /// Tables and paragraphs that fit the width of the terminal.
    pub mod table {
        #[doc(hidden)]
        pub use kv_config::table::Side;
        pub use kv_config::table::{
            Alignment, Block, Column, HEIGHT, NONE, STYLE, Sheet, WIDTH, WIDTH_MAX, height, width,
            wrapped,
        };
    }

    /// Tags: named values that a member announces, such as the role of the services on its host.
    pub mod tag {
        pub use kv_config::tag::{BadTag, Tag, Tags, format_tags, has_tags, tags_of};
        #[doc(hidden)]
        pub use kv_config::tag::{has_all, in_one};
    }

    /// Safe output of untrusted text on a terminal.
    pub mod terminal {
        pub use kv_config::terminal::{escape, escape_json, needs_escape, notify_if_slow, tell};
        #[doc(hidden)]
        pub use kv_config::terminal::{steers, tell_if_slow};
    }

    /// Reads text files written by people, as editors and spreadsheets save them: with a byte-order mark or in
    /// UTF-16, with any line ends.
    pub mod text_file {
        #[doc(hidden)]
        pub use kv_config::text_file::{BadText, Plain, at_home};
        pub use kv_config::text_file::{
            TextError, Utf8Reader, decode, expand_home, read, read_commented, unquoted,
        };
    }

    /// Settings that apply to every message of a node: the cluster's label, encryption and compression.
    pub mod wire {
        #[doc(hidden)]
        pub use kv_config::wire::WireWishes;
        pub use kv_config::wire::{WireError, WireOptions, WireSettings};
    }
}

/// Builds a node's parameters from a preset, a mode and overrides; also the default time of a measurement.
pub mod settings {
    #[cfg(feature = "lab")]
    pub use kv_lab::metrics::window_ms;

    pub use super::config::settings::*;
}
