//! Reads `.proto` files and their imports.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::editions;

const FILE_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ProtoError {
    #[error("{0} is not a file of at most {max} MiB", max = FILE_BYTES_MAX >> 20)]
    NotAFile(PathBuf),
    #[error("{0}: `message_encoding = DELIMITED` is not supported; use [client.shim] for this API")]
    Delimited(String),
    /// Only this format has the line.
    #[error("{0:?}")]
    Syntax(#[from] protox::Error),
    #[error("{place}: {message}{}", missing_hint(missing))]
    Invalid { place: String, message: String, missing: Vec<String> },
}

fn missing_hint(missing: &[String]) -> String {
    match missing {
        [] => String::new(),
        _ => format!(
            "; the import of {} was not found, so add its root folder to `include` under [grpc]",
            missing.join(", ")
        ),
    }
}

/// An import is looked for in `includes`, and then in the folders above the first-named files, from the nearest.
///
/// A missing import counts as empty, and custom options are ignored. Many APIs import annotations for other tools that
/// are not in their repository, and those never change a message.
pub(super) fn read(protos: &[PathBuf], includes: &[PathBuf]) -> Result<DescriptorPool, ProtoError> {
    let above = protos.iter().flat_map(|it| it.ancestors().skip(1));
    let folders: Vec<&Path> = includes.iter().map(PathBuf::as_path).chain(above).collect();
    // Files are known by their real paths, because one may be both named and imported.
    let mut files: BTreeMap<String, FileDescriptorProto> = BTreeMap::new();
    let (mut unread, mut missing) = (Vec::new(), Vec::new());
    for path in protos {
        unread.push(real_name(path).ok_or_else(|| ProtoError::NotAFile(path.clone()))?);
    }
    while let Some(name) = unread.pop() {
        if files.contains_key(&name) {
            continue;
        }
        let file = match Path::new(&name).is_absolute() {
            true => Some(parse(&name)?),
            false => GoogleFileResolver::new()
                .open_file(&name)
                .ok()
                .map(|it| it.file_descriptor_proto().clone()),
        };
        missing.extend(file.is_none().then(|| name.clone()));
        let mut file = file.unwrap_or_default();
        for import in &mut file.dependency {
            let is_built_in = GoogleFileResolver::new().open_file(import).is_ok();
            let found = folders.iter().find_map(|it| real_name(&it.join(&*import)));
            *import = found.filter(|_| !is_built_in).unwrap_or_else(|| import.clone());
            unread.push(import.clone());
        }
        remove_custom_options(&mut file);
        files.insert(name.clone(), FileDescriptorProto { name: Some(name), ..file });
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files.into_values()).map_err(|error| {
        let line = error.line().map(|it| format!(":{}", it + 1)).unwrap_or_default();
        let place = format!("{}{line}", error.file().unwrap_or("the .proto files"));
        ProtoError::Invalid { place, message: error.to_string(), missing }
    })?;
    Ok(pool)
}

fn parse(name: &str) -> Result<FileDescriptorProto, ProtoError> {
    // The parser reports a file that cannot be read.
    let Some(source) = std::fs::read_to_string(name).ok().and_then(|it| editions::as_proto3(&it))
    else {
        return Ok(File::open(name, Path::new(name))?.file_descriptor_proto().clone());
    };
    let mut file = File::from_source(name, &source)?.file_descriptor_proto().clone();
    editions::to_proto2(&mut file)
        .then_some(file)
        .ok_or_else(|| ProtoError::Delimited(name.to_owned()))
}

fn real_name(path: &Path) -> Option<String> {
    path.metadata().ok().filter(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)?;
    Some(path.canonicalize().ok()?.display().to_string())
}

/// Each kind of options has a type of its own.
macro_rules! keep_built_in {
    ($($item:expr),+) => {{$(
        if let Some(options) = &mut $item.options {
            options.uninterpreted_option.retain(is_built_in);
        }
    )+}};
}

fn is_built_in(option: &UninterpretedOption) -> bool {
    option.name.iter().all(|it| !it.is_extension)
}

fn remove_custom_options(file: &mut FileDescriptorProto) {
    fn of_enum(it: &mut EnumDescriptorProto) {
        keep_built_in!(it);
        it.value.iter_mut().for_each(|it| keep_built_in!(it));
    }
    fn of_message(it: &mut DescriptorProto) {
        keep_built_in!(it);
        it.field.iter_mut().chain(&mut it.extension).for_each(|it| keep_built_in!(it));
        it.oneof_decl.iter_mut().for_each(|it| keep_built_in!(it));
        it.enum_type.iter_mut().for_each(of_enum);
        it.nested_type.iter_mut().for_each(of_message);
    }
    keep_built_in!(file);
    file.enum_type.iter_mut().for_each(of_enum);
    file.message_type.iter_mut().for_each(of_message);
    for service in &mut file.service {
        keep_built_in!(service);
        service.method.iter_mut().for_each(|it| keep_built_in!(it));
    }
}
