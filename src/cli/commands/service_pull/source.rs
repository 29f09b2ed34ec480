//! Chooses the node from which `quorate service pull` fetches the file of a service.

use quorate_settings::names;
use quorate_settings::suggest::did_you_mean;
use quorate_system::failure::{Exit, Failure};
use quorate_wire::services::{FileNames, ServiceProblem};

use super::{BY_HAND, Pull, printable};
use crate::commands::services::{self, file_of};
use crate::terminal::console::Console;

/// The node from which a service file is fetched.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) node: &'a str,
    /// The digest that the fetched file must have, if it is known.
    pub(super) digest: Option<&'a String>,
}

impl Pull<'_> {
    /// Chooses the node from which to fetch the service `name`. In order of preference:
    ///
    /// 1. The master, if it has the current definition in effect.
    /// 2. Any reachable node that has the current definition, including this node.
    /// 3. The node that `fallback_source` chooses. Its definition may be outdated, so it is used
    ///    only if the master knows of no source, or if this node has no file for the service at
    ///    all.
    pub(super) fn source<'a>(
        &'a self,
        name: &str,
        names: &'a FileNames,
        console: &mut Console<'_>,
    ) -> Result<Source<'a>, Failure> {
        let wanted = names.wanted.get(name).and_then(Option::as_ref);
        if names.in_force.contains(name) {
            return Ok(Source { node: self.master()?, digest: wanted });
        }

        let Some(sources) = names.sources.get(name) else {
            return Ok(Source { node: self.fallback_source(name)?, digest: None });
        };

        // Among the nodes that have the wanted definition, prefer this node, then any reachable
        // one.
        let sources: Vec<_> = sources.iter().map(String::as_str).collect();
        let is_reachable = |id: &str| self.status.peers.iter().any(|it| it.id == id && it.heard);
        let own = sources.iter().find(|it| **it == self.status.node);
        if let Some(&node) = own.or(sources.iter().find(|it| is_reachable(it))) {
            return Ok(Source { node, digest: wanted });
        }

        let why = match sources[..] {
            [] => "no node has the wanted definition in effect".to_owned(),
            _ => {
                format!("no node with the wanted definition is reachable ({})", sources.join(", "))
            }
        };

        // If this node has no file for the service, an outdated definition is better than none.
        if !file_of(self.paths, name).exists()
            && let Ok(source) = self.fallback_source(name)
        {
            console.note(&printable(&format!("note: {why}, so {name} comes from {source}")));
            return Ok(Source { node: source, digest: None });
        }

        Err(Failure::new(Exit::TryAgain, format!("{why}: see quorate service list")))
    }

    /// Chooses a node to fetch the service `name` from, when no node is known to have its current
    /// definition. Any reachable node that has the service and could be master qualifies. Fails if
    /// these nodes have different definitions.
    fn fallback_source(&self, name: &str) -> Result<&str, Failure> {
        let service = services::find(&self.status, name).ok_or_else(|| {
            let known: Vec<_> = self.status.services.iter().map(|it| it.name.as_str()).collect();
            Failure::new(Exit::NoInput, format!("no node has it{}", did_you_mean(name, &known)))
        })?;

        // Consider the nodes that have a valid definition, are reachable, and can be master.
        let excluded = [ServiceProblem::Unreachable, ServiceProblem::NeverLeads].map(Some);
        let mut sources: Vec<_> = service.nodes.iter().collect();
        sources.retain(|it| it.digest.is_some() && !excluded.contains(&it.problem));
        // Prefer this node. (`min_by_key` finds it, because only its key is `false`.)
        let Some(first) = sources.iter().min_by_key(|it| it.node != self.status.node) else {
            let why = "no reachable node has a valid file in effect: see quorate service list";
            return Err(Failure::new(Exit::TryAgain, why));
        };

        if sources.iter().any(|it| it.digest != first.digest) {
            let nodes: Vec<_> = sources.iter().map(|it| it.node.as_str()).collect();
            let why = format!(
                "the master lacks it, and the files of {} differ. {BY_HAND}",
                names::listed(&nodes)
            );
            return Err(Failure::new(Exit::No, why));
        }

        Ok(&first.node)
    }
}
