//! Ends the container of a `docker run` in a script, for which a program has failed (R311). The
//! container may outlive its client, and each restart of the program would add another.

use quorate_settings::container_line::ContainerLine;
use quorate_supervisor::delegation_watch::EscapedWork;
use quorate_system::containers;
use quorate_system::thread::spawn;

use super::client::Patience;
use super::engine::Engine;

/// Stops the containers that have the image of `work`, and have started after its client.
pub fn end_escaped(work: &EscapedWork) -> Result<(), String> {
    let Some(image) = &work.image else { return Ok(()) };
    end_container_of(image, work.since)
        .map_err(|why| format!("a container of the image {image} may still run: {why}"))
}

/// Calls `end_escaped` in a thread of its own.
pub(crate) fn end_escaped_later(work: EscapedWork) {
    let end = move || end_escaped(&work).unwrap_or_else(|why| log::error!("{why}"));
    if let Err(error) = spawn("escaped", end) {
        log::error!("a container may still run: cannot start a thread: {error}");
    }
}

fn end_container_of(image: &str, since: u64) -> Result<(), String> {
    let line = ContainerLine::parse(&["docker", "run", image].map(str::to_owned));
    let engine = Engine::of(&line.ok_or("the image has no name")?, "", Vec::new())?;

    let patience = Patience::usual();
    let mut found = engine.find(&[format!("ancestor={image}")], patience)?;
    found.retain(|container| {
        let monitors = containers::monitors_of(std::slice::from_ref(&container.id));
        monitors.is_ok_and(|all| all.iter().any(|monitor| monitor.started >= since))
    });
    engine.end(found.iter(), "1", patience)
}
