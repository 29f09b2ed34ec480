//! Restores the routes that a service's steps (its programs and units) have added, after the
//! address that those routes depend on has disappeared and come back (R293).
//!
//! The kernel removes a route when its source address is removed, when its interface loses its last
//! IPv4 address, and when that interface goes down. The step that added the route will not add it
//! again. So this module notes each route when the kernel reports it as added, and adds it again
//! later.
//!
//! The kernel does not say which program has added a route. So every static route that appears
//! while the address is on this machine is assumed to come from the steps. The routes are kept only
//! in memory, and are forgotten when the service gives up the address.

use log::Level;
use quorate_protocol::sorting::SortOn;
use quorate_system::interfaces::{AssignedAddress, Interface};
use quorate_system::logger::repeated;
use quorate_system::routes::{self, MachineRoute, Route, RouteChange};

use super::{Addresses, Held};

/// The maximum number of routes that are remembered. Restoring more routes would delay the renewal
/// of the addresses.
const STEP_ROUTES_MAX: usize = 4096;

/// A route that appeared while a service's address was on this machine. A step of the service has
/// presumably added it.
#[derive(Debug)]
pub(super) struct StepRoute {
    route: Route,
    /// The route exactly as the kernel reported it, which is used to add it again.
    reported: MachineRoute,
    /// Whether the route has to be restored, because an address or link that it depends on was
    /// missing at some point.
    may_be_missing: bool,
}

impl StepRoute {
    /// Returns whether the kernel may remove the route together with `address`. This is assumed for
    /// every multipath route of the same IP version, because the interfaces of its next hops are
    /// not known.
    fn may_depend_on(&self, address: &AssignedAddress) -> bool {
        if self.route.destination.is_ipv4() != address.ip.is_ipv4() {
            return false;
        }
        self.route.source == Some(address.ip)
            || self.route.index == Some(address.index)
            || self.reported.is_multipath()
    }
}

impl Addresses {
    /// Returns whether the routes that steps add have to be tracked. That is the case if at least
    /// one service has steps, and this process has added at least one address.
    pub(super) fn watches_step_routes(&self) -> bool {
        !self.services_with_steps.is_empty()
            && self.entries.iter().any(|entry| entry.held.is_some())
    }

    /// Handles a route notification from the kernel. Remembers an added route, and forgets a route
    /// that was removed on purpose.
    pub(super) fn update_step_routes(&mut self, change: RouteChange) {
        match change {
            RouteChange::Added(route, reported) => self.remember(route, reported),
            RouteChange::Removed(route) => {
                let found =
                    self.step_routes.iter().position(|step_route| step_route.route == route);
                let Some(index) = found else { return };
                if !self.may_be_removed_by_kernel(&self.step_routes[index]) {
                    self.step_routes.remove(index);
                }
            }
        }
    }

    /// Rebuilds the list of routes from the kernel's routing tables, after notifications have been
    /// lost.
    pub(super) fn read_step_routes(&mut self) {
        let mut remembered = std::mem::take(&mut self.step_routes);
        let all = match routes::of_machine() {
            Ok(all) => all,
            Err(error) => {
                self.step_routes = remembered;
                let why = "the routes of steps may not return with an address";
                return repeated(Level::Warn, format!("{why}, since they cannot be read: {error}"));
            }
        };

        // Rebuild the list of remembered routes from the kernel's routing tables (`all`). A route
        // whose address or link is missing at the moment may be absent from those tables, but still
        // has to be restored later. So keep those routes from the old list.
        remembered.retain(|step_route| !self.are_dependencies_present(step_route));
        self.step_routes = remembered;
        for reported in all {
            if let Some(route) = reported.route() {
                self.remember(route, reported);
            }
        }
    }

    /// Marks the routes that the kernel may have removed together with an address or a link.
    pub(super) fn mark_step_routes_to_restore(&mut self) {
        for index in 0..self.step_routes.len() {
            if !self.are_dependencies_present(&self.step_routes[index]) {
                self.step_routes[index].may_be_missing = true;
            }
        }
    }

    /// Forgets the routes of released addresses, and restores the routes whose addresses have come
    /// back.
    pub(super) fn sync_step_routes(&mut self) {
        let mut all = std::mem::take(&mut self.step_routes);
        all.retain(|route| self.watches_step_routes() && self.may_depend_on_held(route));

        // Restore routes without a gateway first, because another route may need them to reach its
        // gateway.
        all.sort_on(|step_route| {
            step_route.route.gateway.is_some() || step_route.reported.is_multipath()
        });
        for step_route in all.iter_mut().filter(|step_route| step_route.may_be_missing) {
            if !self.are_dependencies_present(step_route) {
                continue;
            }
            step_route.may_be_missing = false;
            if let Err(error) = self.tables.restore_in_front(&step_route.reported) {
                let Route { destination, length, .. } = step_route.route;
                log::error!(
                    "cannot add the route to {destination}/{length} again: {error}; restart the \
                     service that has set it"
                );
            }
        }

        self.step_routes = all;
    }

    /// Remembers a route that the kernel has reported as added, so that it can be restored if it
    /// vanishes together with a service address. Ignores the route if no step of a service can have
    /// added it, or if it cannot depend on such an address.
    fn remember(&mut self, route: Route, reported: MachineRoute) {
        // Skip a route that the machine had before the service's address was added. The
        // `side_effects` module has saved it, and restores it.
        if self.is_saved(&route) {
            return;
        }

        // Drop any route that the new one replaces, because the kernel reports a replacement only
        // as an addition.
        self.step_routes.retain(|old| !old.route.competes_with(&route));
        let new = StepRoute { route, reported, may_be_missing: false };
        if !new.reported.is_static() || !self.may_depend_on_held(&new) {
            return;
        }

        if self.step_routes.len() >= STEP_ROUTES_MAX {
            let why = format!("only {STEP_ROUTES_MAX} routes of steps will return with an address");
            return repeated(Level::Warn, why);
        }
        self.step_routes.push(new);
    }

    /// Called when the kernel reports that `step_route` was removed. Returns whether the kernel
    /// itself may have removed it, because its address or link is gone. Otherwise a program has
    /// removed it on purpose.
    ///
    /// When the kernel itself removes an IPv4 route without a source address, it reports nothing. A
    /// report about such a route therefore always means that a program has removed it.
    fn may_be_removed_by_kernel(&self, step_route: &StepRoute) -> bool {
        let Route { destination, source, .. } = step_route.route;
        let would_be_reported = destination.is_ipv6() || source.is_some();
        would_be_reported && !self.are_dependencies_present(step_route)
    }

    /// Returns whether every service address that the route may depend on is present, and its
    /// interface is up.
    fn are_dependencies_present(&self, step_route: &StepRoute) -> bool {
        self.held_for(step_route).all(|held| {
            held.is_present && self.view.numbered(held.assigned.index).is_some_and(Interface::is_up)
        })
    }

    /// Returns whether the route may depend on any address that this process has added.
    fn may_depend_on_held(&self, step_route: &StepRoute) -> bool {
        self.held_for(step_route).next().is_some()
    }

    /// Returns the addresses that this process has added and that the route may depend on.
    fn held_for(&self, step_route: &StepRoute) -> impl Iterator<Item = &Held> {
        let held = self.entries.iter().filter_map(|entry| entry.held.as_ref());
        held.filter(|held| step_route.may_depend_on(&held.assigned))
    }
}
