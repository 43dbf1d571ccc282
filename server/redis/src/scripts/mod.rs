//! Lua 5.1 scripts: the commands `EVAL`, `EVALSHA` and `SCRIPT`, and `FCALL` and `FUNCTION` for libraries.
//!
//! A script runs only once, and the writes are replicated. A script aborted for taking too much time or memory has
//! written nothing.

mod budget;
mod cache;
mod convert;
mod functions;
mod json;
mod libraries;
mod msgpack;
mod pack;
mod patterns;
mod redis_call;
mod strings;

use core::cell::RefCell;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use mlua::{Function, Lua, LuaOptions, LuaString, MultiValue, StdLib, Table, Value};
use sha1::{Digest as _, Sha1};

use crate::commands::{CommandHandler, Commands};
use crate::data::{self, Context, Dataset, Request};
use crate::reply::{Fault, OK, Protocol, Reply};
use crate::words::{number, option};
use budget::{Budget, ENDED, MEMORY_MAX};
use cache::{Origin, Script, ScriptCache};
use functions::CompiledLibrary;
use redis_call::ScriptCalls;

/// Memory in bytes that a script may add to data that were below the limit at the start.
const ADDED_MAX: usize = 64 << 20;

/// Executes a command that a script calls.
pub type ExecuteCommand<'a> = dyn FnMut(&mut Dataset, &mut Context, &Request) -> Reply + 'a;

/// A Lua interpreter with the loaded scripts.
#[derive(Debug)]
pub struct Scripts {
    lua: Lua,
    budget: Arc<Budget>,
    /// Lua function that compiles a script.
    compile: Function,
    /// Lua function that creates the globals of a script.
    globals: Function,
    /// Lua function that runs a script and catches its errors.
    call: Function,
    /// Lua functions that prepare the load of a library, and the call of one of its functions.
    load_library: Function,
    bind_call: Function,
    /// Globals of the scripts that are not running. Those of a script's last run would keep its arguments in memory.
    idle_globals: Table,
    cache: ScriptCache,
    /// Cache of the dataset's libraries, by name.
    libraries: BTreeMap<Bytes, CompiledLibrary>,
}

/// Flags that a script declares in its first line.
#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    only_reads: bool,
    /// Whether it may write when the memory is full.
    allows_oom: bool,
}

/// Script or function to run.
struct Invocation<'a> {
    /// Digest of the script, or name of the function.
    name: &'a str,
    run: Function,
    flags: Flags,
    /// Keys, and other arguments.
    arguments: [&'a [Bytes]; 2],
    /// Whether the arguments are passed as parameters, and not as globals.
    is_function: bool,
}

/// Parses an optional shebang line, such as `#!lua flags=no-writes`. Returns the flags and the rest of the script.
fn first_line(script: &[u8]) -> Result<(Flags, &[u8]), Fault> {
    let mut found = Flags::default();
    if !script.starts_with(b"#!") {
        return Ok((found, script));
    }
    let end = script.iter().position(|&byte| byte == b'\n').ok_or("Invalid script shebang")?;
    let (line, rest) = script.split_at(end);
    let line = String::from_utf8_lossy(&line[2..]);
    let mut words = line.split_whitespace();
    let engine = words.next().unwrap_or_default();
    if engine != "lua" {
        return Err(format!("Unexpected engine in script shebang: {engine}").into());
    }
    for word in words {
        let flags = word.strip_prefix("flags=");
        let flags = flags.ok_or_else(|| format!("Unknown lua shebang option: {word}"))?;
        for flag in flags.split(',') {
            match flag {
                "no-writes" => found.only_reads = true,
                "allow-oom" => found.allows_oom = true,
                flag if functions::FLAGS.contains(&flag) => {}
                _ => return Err(format!("Unexpected flag in script shebang: {flag}").into()),
            }
        }
    }
    Ok((found, rest))
}

#[derive(Clone, Copy, Debug)]
enum ScriptCommand {
    Eval,
    EvalSha,
    Load,
    Exists,
    Flush,
    Fcall,
    FunctionDelete,
    FunctionDump,
    FunctionFlush,
    FunctionKill,
    FunctionList,
    FunctionLoad,
    FunctionRestore,
    FunctionStats,
    Explain,
}

impl CommandHandler for ScriptCommand {}

static ALL: LazyLock<Commands<ScriptCommand>> = LazyLock::new(|| {
    Commands::new(
        &[],
        &[
            ("eval", ScriptCommand::Eval),
            ("eval_ro", ScriptCommand::Eval),
            ("evalsha", ScriptCommand::EvalSha),
            ("evalsha_ro", ScriptCommand::EvalSha),
            ("fcall", ScriptCommand::Fcall),
            ("fcall_ro", ScriptCommand::Fcall),
            ("function", ScriptCommand::Explain),
            ("function|delete", ScriptCommand::FunctionDelete),
            ("function|dump", ScriptCommand::FunctionDump),
            ("function|flush", ScriptCommand::FunctionFlush),
            ("function|kill", ScriptCommand::FunctionKill),
            ("function|list", ScriptCommand::FunctionList),
            ("function|load", ScriptCommand::FunctionLoad),
            ("function|restore", ScriptCommand::FunctionRestore),
            ("function|stats", ScriptCommand::FunctionStats),
            ("script", ScriptCommand::Explain),
            ("script|exists", ScriptCommand::Exists),
            ("script|flush", ScriptCommand::Flush),
            ("script|load", ScriptCommand::Load),
        ],
    )
});

impl Scripts {
    /// Creates an interpreter. `may_go_on` decides whether a script may continue. The callback runs at the start of
    /// each script and then regularly, with the number of earlier calls for the same script. A server compares the
    /// elapsed time with a limit.
    ///
    /// # Errors
    ///
    /// If there is not enough memory.
    pub fn new(may_go_on: impl Fn(u32) -> bool + Send + Sync + 'static) -> mlua::Result<Self> {
        // No access to files or the system: the scripts come from the network.
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        let budget = Arc::new(Budget::new(may_go_on));
        let chunk = |source: &str, name: &str| lua.load(source).set_name(name).into_function();
        let pace = Arc::clone(&budget);
        lua.set_app_data(Arc::clone(&budget));
        let pace = lua.create_function(move |lua, ()| pace.pace(lua))?;
        let text = lua.create_function(error_text)?;
        let place = lua.create_function(|lua, ()| Ok(current_line(lua)))?;
        let searches = strings::library(&lua, &budget)?;
        let library = chunk(include_str!("library.lua"), "=library")?;
        let (base, plain, arm): (Table, Function, Function) =
            library.call((searches, include_str!("sort.lua"), pace, &place, &text))?;
        let compile = base.get("loadstring")?;
        let prelude = chunk(include_str!("prelude.lua"), "=prelude")?;
        let (globals, call, sealed, missing, redis): (Function, _, Function, Function, Table) =
            prelude.call((libraries::all(&lua, &budget)?, place, text, base, plain, arm))?;
        let (load_library, bind_call) =
            chunk(include_str!("functions.lua"), "=functions")?.call((
                &globals,
                sealed,
                missing,
                redis,
                functions::FLAGS,
                lua.create_function(functions::forward)?,
            ))?;
        lua.set_memory_limit(MEMORY_MAX)?;
        Ok(Self {
            idle_globals: lua.create_table()?,
            lua,
            budget,
            compile,
            globals,
            call,
            load_library,
            bind_call,
            cache: ScriptCache::default(),
            libraries: BTreeMap::new(),
        })
    }

    /// Names of the commands that this type handles.
    pub fn names() -> impl Iterator<Item = &'static str> {
        ALL.iter().map(|command| command.name)
    }

    /// Returns whether this type handles a command.
    #[must_use]
    pub fn has(words: &[Bytes]) -> bool {
        words.first().is_some_and(|name| ALL.named(name).is_some())
    }

    /// Executes `EVAL`, `EVALSHA`, `FCALL`, their read-only forms, `SCRIPT` and `FUNCTION`.
    pub fn run(&mut self, dataset: &mut Dataset, ctx: &mut Context, words: &[Bytes]) -> Reply {
        self.run_with(dataset, ctx, words, &mut data::run)
    }

    /// Like [`run`](Self::run), for a server that does more than change its dataset: `execute` executes the commands
    /// that scripts call.
    pub fn run_with(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
        execute: &mut ExecuteCommand<'_>,
    ) -> Reply {
        let begun = self
            .budget
            .begin(&self.lua, ctx.now_ms)
            .map_err(|error| Fault::from(error.to_string()));
        let found = begun.and_then(|()| ALL.find(words));
        let done = found.and_then(|command| match command.run {
            ScriptCommand::Eval => {
                split_arguments(words)?;
                let name = self.load(&words[1], Origin::Eval)?;
                self.eval(&name, dataset, ctx, words, execute)
            }
            ScriptCommand::EvalSha => {
                let name = String::from_utf8_lossy(&words[1]).to_lowercase();
                self.eval(&name, dataset, ctx, words, execute)
            }
            ScriptCommand::Load => self.load(&words[2], Origin::ScriptLoad).map(Reply::text),
            ScriptCommand::Exists => {
                let is_known = |name: &Bytes| {
                    self.cache.contains(&String::from_utf8_lossy(name).to_lowercase())
                };
                let known = words[2..].iter().map(|name| Reply::Number(is_known(name).into()));
                Ok(Reply::List(known.collect()))
            }
            ScriptCommand::Flush => {
                self.cache = ScriptCache::default();
                Ok(OK)
            }
            ScriptCommand::Fcall => self.fcall(dataset, ctx, words, execute),
            ScriptCommand::FunctionDelete => self.function_delete(dataset, ctx, words),
            ScriptCommand::FunctionDump => Ok(functions::dump(dataset)),
            ScriptCommand::FunctionFlush => self.function_flush(dataset, ctx, words),
            ScriptCommand::FunctionKill => {
                Err(Fault::new("NOTBUSY", "No scripts in execution right now."))
            }
            ScriptCommand::FunctionList => functions::list(dataset, words),
            ScriptCommand::FunctionLoad => self.function_load(dataset, ctx, words),
            ScriptCommand::FunctionRestore => self.function_restore(dataset, ctx, words),
            ScriptCommand::FunctionStats => Ok(functions::stats(dataset)),
            ScriptCommand::Explain => ALL.explain(words),
        });
        self.budget.end(&self.lua);
        self.free_memory();
        done.unwrap_or_else(Reply::Fault)
    }

    /// Frees memory until half is available to the next script. Garbage goes first, then the compiled libraries, which
    /// can be compiled again without the help of a client. Then the least recently used scripts are evicted, and clients
    /// load those again after the error `NOSCRIPT`.
    fn free_memory(&mut self) {
        self.lua.expire_registry_values();
        if !is_full_after_collection(&self.lua) {
            return;
        }
        self.libraries.clear();
        while is_full_after_collection(&self.lua)
            && (self.cache.evict_half(Origin::Eval) || self.cache.evict_half(Origin::ScriptLoad))
        {
        }
    }

    /// Compiles a script unless already loaded. Returns the SHA-1 digest, by which clients refer to the script.
    fn load(&mut self, script: &Bytes, origin: Origin) -> Result<String, Fault> {
        let name = sha1hex(script);
        if self.cache.touch(&name, origin).is_none() {
            let (flags, script) = first_line(script)?;
            let run = self.compile(script, "@user_script")?;
            let run =
                run.map_err(|line| format!("Error compiling script (new function): {line}"))?;
            let function = self.lua.create_registry_value(run);
            let function = function.map_err(|error| self.abort_reason(&error))?;
            self.cache.insert(name.clone(), Script { function, flags }, origin);
        }
        Ok(name)
    }

    /// Compiles a source. The inner error is the message of the compiler.
    fn compile(&self, source: &[u8], name: &str) -> Result<Result<Function, String>, Fault> {
        let compiled = self.lua.create_string(source).and_then(|it| self.compile.call((it, name)));
        let (run, line): (Option<Function>, Option<LuaString>) =
            compiled.map_err(|error| self.abort_reason(&error))?;
        Ok(run.ok_or_else(|| line.map_or_else(String::new, |line| line.to_string_lossy())))
    }

    /// Converts an error that aborted a script or its compilation.
    fn abort_reason(&self, error: &mlua::Error) -> Fault {
        match error {
            _ if self.budget.has_ended() => ENDED.into(),
            mlua::Error::MemoryError(_) => {
                "the script took too much memory and was ended: it has written nothing".into()
            }
            error => error.to_string().into(),
        }
    }

    fn eval(
        &mut self,
        name: &str,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
        execute: &mut ExecuteCommand<'_>,
    ) -> Result<Reply, Fault> {
        let arguments = split_arguments(words)?;
        let script = self.cache.touch(name, Origin::Eval);
        let script =
            script.ok_or_else(|| Fault::new("NOSCRIPT", "No matching script. Please use EVAL."))?;
        let only_reads = script.flags.only_reads || option(&words[0]).ends_with("_RO");
        let flags = Flags { only_reads, ..script.flags };
        let run = self.lua.registry_value(&script.function);
        let run = run.map_err(|error| self.abort_reason(&error))?;
        let invocation = Invocation { name, run, flags, arguments, is_function: false };
        let reply = self.invoke(&invocation, dataset, ctx, execute);
        // A failure only keeps the old globals in memory for longer.
        let _ = invocation.run.set_environment(self.idle_globals.clone());
        reply
    }

    /// Runs a script or a function. Undoes the writes if it is aborted.
    fn invoke(
        &self,
        invocation: &Invocation<'_>,
        dataset: &mut Dataset,
        ctx: &mut Context,
        execute: &mut ExecuteCommand<'_>,
    ) -> Result<Reply, Fault> {
        let Invocation { name, flags, .. } = *invocation;
        let (before, writes, db) = (dataset.clone(), ctx.writes.len(), ctx.db);
        // A script that started below the memory limit is not stopped half-way, as long as it adds no more than this.
        let memory_max = ctx.memory_max;
        let used = dataset.bytes();
        if memory_max.is_none_or(|max| used < max) || flags.allows_oom {
            ctx.memory_max = Some(memory_max.unwrap_or(0).max(used + ADDED_MAX));
        }
        let mut calls =
            ScriptCalls { dataset, ctx, only_reads: flags.only_reads, written: 0, execute };
        let done = self.call_script(invocation, &mut calls);
        (ctx.db, ctx.memory_max) = (db, memory_max);
        match done {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(fault)) => Err(fault_from_table(&fault, name)),
            Err(error) => {
                *dataset = before;
                ctx.keep_writes(writes);
                Err(self.abort_reason(&error))
            }
        }
    }

    /// Runs a script. Returns the result, or the table that describes the error.
    fn call_script(
        &self,
        Invocation { run, arguments, is_function, .. }: &Invocation<'_>,
        calls: &mut ScriptCalls<'_>,
    ) -> mlua::Result<Result<Reply, Table>> {
        let [keys, arguments] = arguments.map(|words| lua_list(&self.lua, words));
        self.lua.set_app_data(Protocol::Resp2);
        self.lua.set_app_data(json::Settings::default());
        let calls = RefCell::new(calls);
        // A command can take long, so the clock is checked before each.
        let ask = |words: &MultiValue| -> mlua::Result<Reply> {
            self.budget.check()?;
            Ok(calls.borrow_mut().call(words))
        };
        let read = |lua: &Lua, reply: &Reply| {
            convert::to_lua(lua, reply, protocol(lua), &mut self.budget.work())
        };
        let done = self.lua.scope(|scope| {
            let call = scope.create_function(|lua, words: MultiValue| match ask(&words)? {
                Reply::Fault(fault) => Err(mlua::Error::external(Refused(fault.text()))),
                reply => read(lua, &reply),
            })?;
            let pcall = scope.create_function(|lua, words: MultiValue| read(lua, &ask(&words)?))?;
            if *is_function {
                let bound: Function = self.bind_call.call((run, keys?, arguments?, call, pcall))?;
                return self.call.call(bound);
            }
            run.set_environment(self.globals.call((keys?, arguments?, call, pcall))?)?;
            self.call.call::<(bool, Value)>(run)
        })?;
        let reply = match done {
            (true, value) => {
                Ok(convert::from_lua(&value, protocol(&self.lua), self.budget.work())?)
            }
            (false, Value::Table(fault)) => Err(fault),
            (false, _) => return Err(mlua::Error::MemoryError(String::new())),
        };
        // The script may have caught the error that its time was over.
        self.budget.check().map(|()| reply)
    }
}

/// Returns whether more than half of the scripts' memory is in use, not counting garbage.
fn is_full_after_collection(lua: &Lua) -> bool {
    // Each collection only halves Lua's buffer for concatenation, which may be as large as all the rest.
    const COLLECTIONS: usize = 3;
    let is_full = || lua.used_memory() > MEMORY_MAX / 2;
    for _ in 0..COLLECTIONS {
        if !is_full() {
            return false;
        }
        lua.expire_registry_values();
        let _ = lua.gc_collect();
    }
    is_full()
}

/// Protocol version that the script has chosen for replies with `redis.setresp`.
fn protocol(lua: &Lua) -> Protocol {
    lua.app_data_ref::<Protocol>().map_or(Protocol::Resp2, |protocol| *protocol)
}

fn lua_list(lua: &Lua, words: &[Bytes]) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (place, word) in (1_i64..).zip(words) {
        table.raw_set(place, lua.create_string(word)?)?;
    }
    Ok(table)
}

/// Error reply to a command that a script has called.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refused(String);

/// Returns the text of an error from a library or a command, and whether the text starts with a code. Values raised by
/// the script are returned unchanged. `nil` if memory was exhausted.
fn error_text(lua: &Lua, fault: Value) -> mlua::Result<(Value, bool)> {
    let Value::Error(error) = &fault else { return Ok((fault, false)) };
    if error.chain().any(|it| matches!(it.downcast_ref(), Some(mlua::Error::MemoryError(_)))) {
        return Ok((Value::Nil, false));
    }
    if let Some(Refused(text)) = error.downcast_ref::<Refused>() {
        return Ok((Value::String(lua.create_string(text)?), true));
    }
    let text = error.to_string();
    let line = text.lines().next().unwrap_or_default();
    let line = line.strip_prefix("runtime error: ").unwrap_or(line);
    let place = match current_line(lua) {
        _ if line.starts_with("user_") => String::new(),
        (Some(source), Some(line)) => format!("{}:{line}: ", source.trim_start_matches('@')),
        _ => String::new(),
    };
    Ok((Value::String(lua.create_string(place + line)?), false))
}

/// Returns the source and the current line of the running script.
fn current_line(lua: &Lua) -> (Option<String>, Option<usize>) {
    let found = (1..20).find_map(|level| {
        let found = lua.inspect_stack(level, |place| {
            let source = place.source().source.map(Cow::into_owned);
            (source, place.current_line())
        })?;
        found.0.as_deref().is_some_and(|source| source.starts_with("@user_")).then_some(found)
    });
    found.unwrap_or((None, None))
}

fn fault_from_table(table: &Table, name: &str) -> Fault {
    let text = |key: &str| table.raw_get::<LuaString>(key).ok().map(|text| text.to_string_lossy());
    let line = text("err").unwrap_or_else(|| "ERR unknown error".to_owned());
    let place = text("source").zip(table.raw_get::<Option<usize>>("line").ok().flatten());
    let place = place
        .map_or(String::new(), |(source, line)| format!(" script: {name}, on {source}:{line}."));
    convert::parse_fault(&(line + &place))
}

/// Splits the arguments of `EVAL` or `FCALL` into keys and other arguments.
fn split_arguments(words: &[Bytes]) -> Result<[&[Bytes]; 2], Fault> {
    let count =
        usize::try_from(number(&words[2])?).map_err(|_| "Number of keys can't be negative")?;
    let found = words[3..].split_at_checked(count);
    let (keys, others) = found.ok_or("Number of keys can't be greater than number of args")?;
    Ok([keys, others])
}

fn sha1hex(bytes: &[u8]) -> String {
    use core::fmt::Write as _;
    Sha1::digest(bytes).iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}
