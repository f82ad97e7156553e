//! Finds the GPUs that a worker's units stand for.
//!
//! NVIDIA numbers a GPU in two ways. Its index is its place among the machine's GPUs, here in the
//! order of the bus, as `nvidia-smi` has it. The minor number in `/dev/nvidiaN` may differ.

use std::fs;
use std::path::Path;

use vivat_shared::resources::{CUDA_VISIBLE_DEVICES, Gpu};
use vivat_view::failure::Failure;

/// The driver describes each GPU in a folder that is named after its address on the bus.
const DRIVER: &str = "/proc/driver/nvidia/gpus";

/// Returns the first `count` GPUs that this process may use.
///
/// # Errors
///
/// Exit 2 if its `CUDA_VISIBLE_DEVICES` names fewer, or one twice.
pub fn find(count: u64) -> Result<Vec<Gpu>, Failure> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let folders = fs::read_dir(DRIVER).into_iter().flatten().flatten();
    let mut files: Vec<_> = folders
        .map(|folder| folder.path().join("information"))
        .collect();
    files.sort();
    let texts = files
        .iter()
        .filter_map(|file| fs::read_to_string(file).ok());
    // In a container, the driver also lists the GPUs of others.
    let is_there = |gpu: &Gpu| {
        gpu.minor
            .is_some_and(|minor| Path::new(&format!("/dev/nvidia{minor}")).exists())
    };
    let installed = texts.filter_map(|text| described(&text)).filter(is_there);
    let visible = std::env::var(CUDA_VISIBLE_DEVICES).ok();
    choose(count, visible.as_deref(), &Vec::from_iter(installed))
}

fn described(information: &str) -> Option<Gpu> {
    let field = |name| information.lines().find_map(|line| line.strip_prefix(name));
    Some(Gpu {
        name: field("GPU UUID:")?.trim().to_owned(),
        minor: field("Device Minor:")?.trim().parse().ok(),
    })
}

fn choose(count: u64, visible: Option<&str>, installed: &[Gpu]) -> Result<Vec<Gpu>, Failure> {
    let all = Vec::from_iter((0..count).map(|index| index.to_string())).join(",");
    let names = visible.unwrap_or(&all).split(',').map(str::trim);
    let mut gpus: Vec<Gpu> = Vec::new();
    for (name, _) in names.zip(0..count) {
        let minor = match name.parse::<usize>() {
            Ok(index) if installed.is_empty() => Some(index as u64),
            Ok(index) if index < installed.len() => installed[index].minor,
            Err(_) if Gpu::is_uuid(name) => {
                let found = installed.iter().find(|gpu| gpu.name.starts_with(name));
                found.and_then(|gpu| gpu.minor)
            }
            // CUDA ignores an entry that it does not know, and all after it.
            Ok(_) | Err(_) => break,
        };
        if gpus.iter().any(|gpu| gpu.name == name) {
            break;
        }
        let name = name.to_owned();
        gpus.push(Gpu { name, minor });
    }
    if gpus.len() as u64 == count {
        return Ok(gpus);
    }
    let whose = visible.map_or_else(
        || "this machine".to_owned(),
        |names| format!("{CUDA_VISIBLE_DEVICES}={names}"),
    );
    let message = format!("--resources: gpu={count}, but {whose} has {}", gpus.len());
    Err(Failure::usage(message).hint("`nvidia-smi -L` lists the GPUs"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_and_uuids_lead_to_minor_numbers_and_missing_gpus_are_refused() {
        let gpu = |uuid, minor| {
            described(&format!(
                "Model: \t X\nGPU UUID: \t {uuid}\nDevice Minor: \t {minor}\n"
            ))
        };
        let installed = [gpu("GPU-aa11", 1).unwrap(), gpu("GPU-bb22", 0).unwrap()];
        let minors = |count, visible, installed| {
            let gpus = choose(count, visible, installed).ok()?;
            Some(Vec::from_iter(gpus.iter().map(|gpu| gpu.minor)))
        };
        assert_eq!(minors(2, None, &installed), Some(vec![Some(1), Some(0)]));
        assert_eq!(minors(1, Some("GPU-bb,0"), &installed), Some(vec![Some(0)]));
        assert_eq!(minors(1, Some("MIG-cc"), &installed), Some(vec![None]));
        assert_eq!(minors(2, Some("2, 3"), &[]), Some(vec![Some(2), Some(3)]));
        assert_eq!(minors(3, None, &installed), None);
        for visible in ["", "0", "0,0", "0,-1,1", "0,2"] {
            assert_eq!(minors(2, Some(visible), &installed), None, "{visible}");
        }
    }
}
