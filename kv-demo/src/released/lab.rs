//! The released items of `kv-lab`.

/// `kv-demo agent`: starts and stops the processes of an experiment on its host.
pub mod agent {
    pub use kv_lab::agent::{AgentError, run};

    /// Task description for a child process of an experiment.
    pub mod job {
        pub use kv_lab::agent::job::{Job, Task, trace_path};
    }

    /// Protocol between the coordinator of an experiment and its agents: JSON lines over the agent's standard input
    /// and output, over SSH or any other transport.
    pub mod protocol {
        pub use kv_lab::agent::protocol::{
            AGENT_SILENT_MAX, AgentMessage, CHILDREN_MAX, COORDINATOR_SILENT_MAX,
            CoordinatorMessage, LINE_LEN_MAX, News, PIECE_LEN_MAX, PING_EVERY, PROTOCOL, VERSION,
            Wish,
        };
    }
}

/// Main function of one process of an experiment.
pub mod child {
    pub use kv_lab::child::run;
}

/// Comparison of leader elections under the same crashes, partition and delays, in virtual time.
pub mod election {
    pub use kv_lab::election::{
        AlgorithmResult, ElectionPlan, ElectionResults, MEMBERS_MAX, Outcome, Plan, Row, run,
    };
}

/// The experiment: runs clusters one after the other, and writes the results.
pub mod experiment {
    pub use kv_lab::experiment::{
        AgentPool, BadChurn, BadDelay, BadKill, Bandwidth, Churn, Cluster, ClusterError,
        Conditions, Continue, Crew, Delay, EXIT_INTERRUPTED, ExperimentError, ExtraOptionError,
        ExtraOptions, FileError, HostError, HostSpec, HostTrouble, HostsError, HostsPlan, Keep,
        Kill, KillError, LAUNCHER_DEFAULT, MESSAGES_MAX, Options, Payload, Place, ProcessHosts,
        RATE_MAX, Site, Start, WorldPlan, calibrate, catch_interrupts, create, is_interrupted,
        report_again, run_all, run_all_with,
    };
    pub use kv_lab::page::write_page;

    /// Rumour mongering in cycles, as studied by Demers et al.
    pub mod epidemic {
        pub use kv_lab::experiment::epidemic::{
            Findings, Partner, Policy, PolicyResult, Printed, Published, RUNS_MAX, Row, SITES,
            SITES_MAX, Study, TABLES, Table, Verdict, study, with_k,
        };
    }

    /// Calibration by a bare flood: the same processes send datagrams over the same links, and nothing else.
    pub mod flood {
        pub use kv_lab::experiment::flood::{Calibration, calibrate, run_node};
    }

    /// Definition of a run, and evaluation of its files.
    pub mod run {
        pub use kv_lab::experiment::run::{
            KEY_AND_VALUE, Keep, RunError, RunFile, RunPlan, Stage, Start, measure_again,
            read_run_file, read_traces, scene,
        };
    }
}

/// Evaluation of a run from the traces of its nodes.
pub mod metrics {
    pub use kv_lab::metrics::{
        ControlMessage, Delivery, Down, EPOCHS_MAX, History, MetricsError, NodeOutage, Outage,
        Overlay, Receipt, Run, RunFigures, Runtime, Scene, Sent, SentDatagram, Told, check_numbers,
        history_of, measure_all, window_ms,
    };
}

/// Comparison of delivery orders of multicast over the same network, in virtual time: latency until all members have
/// a message, and traffic.
pub mod multicast {
    pub use kv_lab::multicast::{
        MEMBERS_MAX, MulticastPlan, MulticastResults, ORDERS, OrderResult, Outcome, Plan, Row, run,
    };
}

/// Page of an experiment: the interactive page, starting with recorded runs, with the tables of the report
/// below.
pub mod page {
    pub use kv_lab::page::{
        FLIGHTS_MAX, NODES_MAX, NODES_TOTAL_MAX, PLAY, Shown, is_of, render, runs_to_show,
    };

    /// Page of a comparison: what each effect gained, how sure that is, and the load of each physical link.
    pub mod comparison {
        pub use kv_lab::page::comparison::render;
    }
}

/// Reaction of a measured member to writes and rumours, and its trace.
pub mod peer {
    pub use kv_lab::peer::Peer;
}

/// Plots of an experiment, as SVG.
pub mod plot {
    pub use kv_lab::plot::{
        Drawing, PlotError, SPREAD_LINEAR_MAX, TimeAxis, draw, infection_curves, load_bars,
    };
}

/// Reproduction of the Plumtree paper's experiments in virtual time: many nodes that know only their neighbours on a
/// random regular graph, with one broadcast after the other, followed by simultaneous, undetected crashes (Leitão,
/// Pereira, Rodrigues, TR-07-14 §5).
pub mod plumtree {
    pub use kv_lab::plumtree::{
        Beside, Cost, CrashResults, Cycle, Deaths, NODES_MAX, Outcome, Phase, Plan, PlumtreePlan,
        PlumtreeResults, PublishedComparison, PublishedCost, Reliability, run,
    };
}

/// Simple replica for experiments: one message for each write, and no repair except by push/pulls, because the
/// messages are the subject of the measurement.
pub mod replica {
    pub use kv_lab::replica::{ReadError, Replica, Write, WriteError};
}

/// Simulated node of an experiment, with the same replica and trace as a process, in virtual time.
pub mod sim_node {
    pub use kv_lab::sim_node::{SimNode, wall};
}

/// Summaries over repeats.
pub mod summary {
    pub use kv_lab::summary::{
        DeliverySummary, GroupSummary, Statistics, median_run, sort, summarise,
    };
}

/// Topologies of the experiment as pure graphs, and their placement on real hosts.
pub mod topology {
    pub use kv_lab::topology::{
        Cut, DEGREE_DEFAULT, DEGREE_MAX, DIM_MAX, EdgeListError, EdgeListProblem, Fit, Graph,
        GraphError, GraphName, NODES_MAX, NodePlan, ParsedNetwork, Parts, Plan, PlanError, Ports,
        Reading, RoundTrips, RoundTripsError, Source, SourceError, Topology, UnknownTopology,
        delay_names, dim_of, dimension, host_of, node_count, short_title, stem, tell_apart, title,
        to_edge_list, to_ini, to_toml,
    };
}

/// Traces: events recorded by a node during an experiment, with writer and reader.
pub mod trace {
    pub use kv_lab::trace::{
        BadRumorTag, CopyKind, Event, LINE_LEN_MAX, Recorder, RumorTag, Saying, TOLD_MAX, Trace,
        TraceError, TraceFileError, TraceFormat, TraceProblem, TraceWriter, Why, parse, read,
        record_to, tag,
    };
}

/// Results of an experiment: formats, files, and reading them back.
pub mod report {
    /// Duration of a bare flood along a topology's links on this machine.
    pub use kv_lab::report::Flood as Floor;
    pub use kv_lab::report::{
        Barrier, ExtraResults, Flood, Header, HostClock, ReportError, Results, offset_of,
        summarise, worst, write_file,
    };

    /// Reader for logs of the original program, `logs/NodeN.log`.
    pub mod original {
        pub use kv_lab::report::original::{OriginalError, OriginalRun, read, to_table};
    }
}
