//! Checks the resources that a worker is to offer against the devices of this machine.

use vivat_shared::resources::{CORES, Device, GPU, Gpu, Resources};
use vivat_view::failure::Failure;
use vivat_worker::WorkerConfig;

/// Gives a worker its resources.
///
/// # Errors
///
/// Exit 2 for settings that would have no effect, and for GPUs and devices that are not there.
pub fn set_resources(
    config: &mut WorkerConfig,
    resources: Resources,
    devices: Vec<Device>,
) -> Result<(), Failure> {
    if resources.get(CORES) > 0 {
        return Err(
            Failure::usage("--resources: a worker has a core for each slot").hint("use --slots"),
        );
    }
    let is_known = |name: &str| resources.numbered().any(|known| known.0 == name);
    if let Some(Device { resource, .. }) = devices.iter().find(|device| !is_known(&device.resource))
    {
        return Err(
            Failure::usage(format!("--devices: the worker has no `{resource}`"))
                .hint(format!("add --resources {resource}=1")),
        );
    }
    config.gpus = super::gpus::find(resources.get(GPU))?;
    for device in &devices {
        check_device(device, resources.get(&device.resource), &config.gpus)?;
    }
    (config.resources, config.devices) = (resources, devices);
    Ok(())
}

/// Refuses a device that is missing. Commands would fail later, or silently work without it.
fn check_device(device: &Device, units: u64, gpus: &[Gpu]) -> Result<(), Failure> {
    let needs_minors = device.resource == GPU && device.is_per_unit();
    if let Some(Gpu { name, .. }) = gpus.iter().find(|gpu| needs_minors && gpu.minor.is_none()) {
        return Err(
            Failure::usage(format!("--devices: the driver has no number for {name}"))
                .hint("name its device without {}"),
        );
    }
    let mut paths = (0..units).map(|unit| device.path_for(unit, gpus));
    match paths.find(|path| !path.exists()) {
        Some(path) => Err(
            Failure::usage(format!("--devices: {} does not exist", path.display()))
                .hint("load its driver first, or lower the amount in --resources"),
        ),
        None => Ok(()),
    }
}
