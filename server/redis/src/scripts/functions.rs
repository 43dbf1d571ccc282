//! `FUNCTION` and `FCALL`. Libraries are part of the dataset. A server compiles each when it first needs it, so a new
//! leader has nothing to prepare.

use std::collections::BTreeMap;

use bytes::Bytes;
use mlua::{Function, Lua, LuaString, MultiValue, RegistryKey, Table, Value};

use super::{ExecuteCommand, Flags, Invocation, Scripts, sha1hex, split_arguments};
use crate::data::libraries::{FunctionSpec, Library};
use crate::data::{Context, Dataset, NOT_UPGRADED, dump, out_of_memory};
use crate::reply::{Fault, OK, Reply};
use crate::words::{option, shown, whole};
use crate::{glob, typed};

/// Flags of functions, in the order of their bits in [`FunctionSpec::flags`], which are stored: append only.
pub(super) const FLAGS: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
const NO_WRITES: u8 = 1;
const ALLOW_OOM: u8 = 2;
/// Maximum number of libraries. `FCALL` searches them one by one.
const LIBRARIES_MAX: usize = 1_024;
/// Maximum number of arguments that [`forward`] copies on the stack, whose frames hold 8 000 values.
const COPIED_ARGUMENTS_MAX: usize = 3_000;

/// Library in the interpreter.
#[derive(Debug)]
pub(super) struct CompiledLibrary {
    /// Digest of the source. It differs from that in the dataset after another leader has replaced the library.
    digest: Bytes,
    /// Keys of the Lua functions. Only 8 000 values of the type `Function` can exist at a time.
    callbacks: BTreeMap<Bytes, RegistryKey>,
}

/// Parses the first line of a library, such as `#!lua name=jobs`. Returns the name and the rest of the source.
fn read_first_line(code: &[u8]) -> Result<(Bytes, &[u8]), Fault> {
    const INVALID: &str = "Invalid library metadata";
    if !code.starts_with(b"#!") {
        return Err("Missing library metadata".into());
    }
    let (line, rest) = code.split_at(code.iter().position(|&byte| byte == b'\n').ok_or(INVALID)?);
    let words = typed::split(line).ok_or(INVALID)?;
    let (engine, options) = words.split_first().ok_or(INVALID)?;
    let mut name = None;
    for word in options {
        let is_name = word.get(..5).is_some_and(|start| start.eq_ignore_ascii_case(b"name="));
        if !is_name {
            return Err(format!("Invalid metadata value given: {}", shown(word)).into());
        } else if name.replace(Bytes::copy_from_slice(&word[5..])).is_some() {
            return Err("Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let name = name.ok_or("Library name was not given")?;
    if name.is_empty() || !name.iter().all(|&byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long".into());
    }
    if !engine.eq_ignore_ascii_case(b"#!lua") {
        return Err(format!("Engine '{}' not found", shown(&engine[2..])).into());
    }
    Ok((name, rest))
}

/// Creates a function that calls whichever function a table has under a name. One in Lua would not do: a tail call to it
/// removes the caller from the stack, and errors would lack their line.
///
/// Many arguments go in a table to `call_unpacked`, because one frame of the stack has no room for two copies of them.
pub(super) fn forward(
    lua: &Lua,
    (table, name, call_unpacked): (Table, LuaString, Function),
) -> mlua::Result<Function> {
    lua.create_function(move |lua, words: MultiValue| {
        let (target, count) = (table.raw_get::<Function>(&name)?, words.len());
        if count <= COPIED_ARGUMENTS_MAX {
            return target.call::<Value>(words);
        }
        call_unpacked.call((target, lua.create_sequence_from(words)?, count))
    })
}

fn read_declaration(declaration: &Table) -> mlua::Result<(FunctionSpec, RegistryKey)> {
    let text = |key: &str| {
        let text = declaration.raw_get::<Option<LuaString>>(key)?;
        mlua::Result::Ok(text.map(|text| Bytes::copy_from_slice(&text.as_bytes())))
    };
    let (named, mut flags): (Table, _) = (declaration.raw_get("flags")?, 0);
    for (bit, flag) in FLAGS.into_iter().enumerate() {
        flags |= u8::from(named.raw_get::<bool>(flag)?) << bit;
    }
    let spec = FunctionSpec {
        name: text("name")?.unwrap_or_default(),
        description: text("description")?,
        flags,
    };
    Ok((spec, declaration.raw_get("callback")?))
}

fn wrong_arguments(words: &[Bytes]) -> Fault {
    let subcommand = shown(&words[1]);
    format!(
        "unknown subcommand or wrong number of arguments for '{subcommand}'. Try FUNCTION HELP."
    )
    .into()
}

/// Executes `work`, and undoes its writes if it fails.
fn atomically<T>(
    dataset: &mut Dataset,
    ctx: &mut Context,
    work: impl FnOnce(&mut Dataset, &mut Context) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let (before, writes) = (dataset.clone(), ctx.writes.len());
    work(dataset, ctx).inspect_err(|_| {
        *dataset = before;
        ctx.keep_writes(writes);
    })
}

impl Scripts {
    /// Compiles a library and runs its top level, which declares the functions.
    fn compile_library(&self, code: &[u8]) -> Result<(Vec<FunctionSpec>, CompiledLibrary), Fault> {
        let chunk = self.compile(read_first_line(code)?.1, "@user_function")?;
        let chunk = chunk.map_err(|line| format!("Error compiling function: {line}"))?;
        let load = || {
            let load: Function = self.load_library.call(chunk)?;
            let declarations = match self.call.call::<(bool, Value)>(load)? {
                (true, Value::Table(declarations)) => declarations,
                (false, Value::Table(fault)) => {
                    return Ok(Err(fault.raw_get::<Option<LuaString>>("err")?));
                }
                _ => return Err(mlua::Error::MemoryError(String::new())),
            };
            let all = declarations.sequence_values().map(|it| read_declaration(&it?));
            all.collect::<mlua::Result<Vec<_>>>().map(Ok)
        };
        let loaded = load();
        if self.budget.has_ended() {
            return Err("Error registering functions: ERR FUNCTION LOAD timeout".into());
        }
        let declared = loaded.map_err(|error| self.abort_reason(&error))?.map_err(|line| {
            let line =
                line.map_or_else(|| "ERR unknown error".to_owned(), |it| it.to_string_lossy());
            format!("Error registering functions: {line}")
        })?;
        let specs = declared.iter().map(|(spec, _)| spec.clone()).collect();
        let callbacks = declared.into_iter().map(|(spec, run)| (spec.name, run)).collect();
        Ok((specs, CompiledLibrary { digest: sha1hex(code).into(), callbacks }))
    }

    /// Compiles and stores a library whose name is free.
    fn add_library(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        name: Bytes,
        code: &Bytes,
    ) -> Result<(), Fault> {
        if !dataset.is_upgraded() {
            return Err(NOT_UPGRADED.into());
        } else if ctx.is_full(dataset, true) {
            return Err(out_of_memory());
        } else if dataset.libraries().len() >= LIBRARIES_MAX {
            return Err(format!("there are {LIBRARIES_MAX} libraries already: delete one").into());
        }
        let (specs, compiled) = self.compile_library(code)?;
        if specs.is_empty() {
            return Err("No functions registered".into());
        }
        for FunctionSpec { name, .. } in &specs {
            self.budget.check().map_err(|error| self.abort_reason(&error))?;
            if dataset.libraries().any(|other| other.function(name).is_some()) {
                return Err(format!("Function {} already exists", shown(name)).into());
            }
        }
        dataset.put_library(ctx, &name, [code.clone(), compiled.digest.clone()], &specs);
        self.libraries.insert(name, compiled);
        Ok(())
    }

    pub(super) fn function_load(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Result<Reply, Fault> {
        let (options, code) = (&words[2..words.len() - 1], &words[words.len() - 1]);
        if let Some(unknown) = options.iter().find(|word| option(word) != "REPLACE") {
            return Err(format!("Unknown option given: {}", shown(unknown)).into());
        }
        let (name, _) = read_first_line(code)?;
        atomically(dataset, ctx, |dataset, ctx| {
            if dataset.delete_library(ctx, &name) && options.is_empty() {
                return Err(format!("Library '{}' already exists", shown(&name)).into());
            }
            self.add_library(dataset, ctx, name.clone(), code)
        })?;
        Ok(Reply::Bytes(name))
    }

    pub(super) fn function_restore(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Result<Reply, Fault> {
        let policy = match &words[3..] {
            [] => "APPEND".to_owned(),
            [policy] => option(policy),
            _ => return Err(wrong_arguments(words)),
        };
        if !matches!(policy.as_str(), "APPEND" | "FLUSH" | "REPLACE") {
            let line =
                "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
            return Err(line.into());
        }
        let codes = dump::open_libraries(&words[2]).map_err(|error| match error {
            dump::DumpError::Checksum => "DUMP payload version or checksum are wrong",
            _ => "given type is not a function",
        })?;
        let names = codes.iter().map(|code| Ok(read_first_line(code)?.0));
        let names: Vec<Bytes> = names.collect::<Result<_, Fault>>()?;
        atomically(dataset, ctx, |dataset, ctx| {
            // All old libraries go first: a function may have moved to another library.
            match policy.as_str() {
                "FLUSH" => dataset.delete_libraries(ctx),
                "REPLACE" => names.iter().for_each(|name| _ = dataset.delete_library(ctx, name)),
                _ => {}
            }
            for (name, code) in names.into_iter().zip(&codes) {
                if dataset.library(&name).is_some() {
                    return Err(format!("Library {} already exists", shown(&name)).into());
                }
                self.add_library(dataset, ctx, name, code)?;
            }
            Ok(OK)
        })
    }

    pub(super) fn function_delete(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Result<Reply, Fault> {
        self.libraries.remove(&words[2]);
        if dataset.delete_library(ctx, &words[2]) {
            Ok(OK)
        } else {
            Err("Library not found".into())
        }
    }

    pub(super) fn function_flush(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
    ) -> Result<Reply, Fault> {
        match &words[2..] {
            [] => {}
            [mode] if matches!(option(mode).as_str(), "SYNC" | "ASYNC") => {}
            [_] => return Err("FUNCTION FLUSH only supports SYNC|ASYNC option".into()),
            _ => return Err(wrong_arguments(words)),
        }
        self.libraries.clear();
        dataset.delete_libraries(ctx);
        Ok(OK)
    }

    pub(super) fn fcall(
        &mut self,
        dataset: &mut Dataset,
        ctx: &mut Context,
        words: &[Bytes],
        execute: &mut ExecuteCommand<'_>,
    ) -> Result<Reply, Fault> {
        let found = dataset.libraries().find_map(|it| Some((it, it.function(&words[1])?)));
        let (library, spec) = found.ok_or("Function not found")?;
        whole(&words[2]).ok_or("Bad number of keys provided")?;
        let arguments = split_arguments(words)?;
        let flags = Flags {
            only_reads: spec.flags & NO_WRITES != 0,
            allows_oom: spec.flags & ALLOW_OOM != 0,
        };
        if !flags.only_reads && words[0].eq_ignore_ascii_case(b"fcall_ro") {
            return Err("Can not execute a script with write flag using *_ro command.".into());
        } else if !flags.only_reads && !flags.allows_oom && ctx.is_full(dataset, true) {
            return Err(out_of_memory());
        }
        let (name, run) = (shown(&spec.name), self.callback(library, &spec.name)?);
        let invocation = Invocation { name: &name, run, flags, arguments, is_function: true };
        self.invoke(&invocation, dataset, ctx, execute)
    }

    /// Finds a function in the interpreter, and compiles its library if necessary.
    fn callback(&mut self, library: Library<'_>, function: &Bytes) -> Result<Function, Fault> {
        let name = library.name();
        if self.libraries.get(&name).is_none_or(|compiled| compiled.digest != library.digest()) {
            let (_, compiled) = self.compile_library(&library.code())?;
            self.libraries.insert(name.clone(), compiled);
        }
        let callback = self.libraries.get(&name).and_then(|it| it.callbacks.get(function));
        let callback = self.lua.registry_value(callback.ok_or("Function not found")?);
        callback.map_err(|error| self.abort_reason(&error))
    }
}

pub(super) fn list(dataset: &Dataset, words: &[Bytes]) -> Result<Reply, Fault> {
    let (mut with_code, mut pattern, mut rest) = (false, None, words[2..].iter());
    while let Some(word) = rest.next() {
        match option(word).as_str() {
            "WITHCODE" if !with_code => with_code = true,
            "LIBRARYNAME" if pattern.is_none() => {
                let word = rest.next().ok_or("library name argument was not given")?;
                glob::check(word)?;
                pattern = Some(word.to_ascii_lowercase());
            }
            _ => return Err(format!("Unknown argument {}", shown(word)).into()),
        }
    }
    let function = |FunctionSpec { name, description, flags }| {
        let set = FLAGS.into_iter().enumerate().filter(|(bit, _)| flags >> bit & 1 == 1_u8);
        Reply::map(vec![
            ("name", Reply::Bytes(name)),
            ("description", Reply::maybe(description)),
            ("flags", Reply::Set(set.map(|(_, flag)| Reply::Word(flag)).collect())),
        ])
    };
    let describe = |library: Library<'_>| {
        let mut fields = vec![
            ("library_name", Reply::Bytes(library.name())),
            ("engine", Reply::word("LUA")),
            ("functions", Reply::List(library.functions().map(function).collect())),
        ];
        fields.extend(with_code.then(|| ("library_code", Reply::Bytes(library.code()))));
        Reply::map(fields)
    };
    let matches = |library: &Library<'_>| {
        pattern.as_ref().is_none_or(|it| glob::matches(it, &library.name().to_ascii_lowercase()))
    };
    Ok(Reply::List(dataset.libraries().filter(matches).map(describe).collect()))
}

pub(super) fn dump(dataset: &Dataset) -> Reply {
    Reply::Bytes(dump::seal_libraries(dataset.libraries().map(Library::code)))
}

pub(super) fn stats(dataset: &Dataset) -> Reply {
    let functions = dataset.libraries().map(|library| library.functions().count()).sum();
    let counts = Reply::map(vec![
        ("libraries_count", Reply::count(dataset.libraries().len())),
        ("functions_count", Reply::count(functions)),
    ]);
    // No command is executed while a function runs.
    Reply::map(vec![
        ("running_script", Reply::Nothing),
        ("engines", Reply::map(vec![("LUA", counts)])),
    ])
}
