//! Moves a real Celery worker between nodes while it works through a queue in Redis.

use std::fs::{self, File};

use super::ServiceCluster;
use crate::lab::support::network::require;
use crate::support::command::{Running, run};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::skipping::skip;

/// The interpreter for which the distribution installs Celery.
const PYTHON: &str = "/usr/bin/python3";
const TASKS: usize = 300;

/// The application. By default, Celery acknowledges a task before it runs it, so a task that is
/// killed is lost. Tasks are slow until the file `hurry` exists, which keeps the queue full.
const APPLICATION: &str = r#"
import os, sys, time
from celery import Celery

app = Celery("shop", broker=os.environ["BROKER"])

@app.task(name="work")
def work(number):
    time.sleep(0 if os.path.exists("hurry") else 2)
    with open("finished", "a") as log:
        log.write(f"{number} {os.environ['QUORATE_NODE']}\n")

if __name__ == "__main__":
    for number in range(int(sys.argv[1])):
        work.delay(number)
"#;

#[test]
fn a_busy_celery_worker_moves_twice_and_finishes_every_task_once() {
    let Some(()) = require(&["redis-server"]) else { return };
    if run(&[], ["env", PYTHON, "-c", "import celery, redis"]).code != 0 {
        return skip("there is no Celery with a Redis client here");
    }

    let mut scene = ServiceCluster::new();
    let place = scene.cluster.place().display().to_string();
    let socket = format!("{place}/redis");
    let redis =
        ["redis-server", "--port", "0", "--save", "", "--dir", &place, "--unixsocket", &socket];
    let _redis = Running::start(&[], redis, File::create(scene.file("redis.log")).unwrap());
    eventually("Redis listens", || scene.file("redis").exists().then_some(()));

    let broker = format!("BROKER=redis+socket://{socket}");
    fs::write(scene.file("shop.py"), APPLICATION).unwrap();
    fs::write(scene.file("shop.env"), &broker).unwrap();
    run(&[], ["env", &broker, PYTHON, &format!("{place}/shop.py"), &TASKS.to_string()]).printed();

    let first = scene.start(&format!(
        "run: {{command: [{PYTHON}, -m, celery, -A, shop, worker, --concurrency=2], dir: {place}, \
         env_file: {place}/shop.env, log: {place}/celery.log, signal_to: first}}"
    ));
    let finished = || whole_lines(scene.file("finished")).unwrap_or_default();
    for master in [first, first + 1] {
        let name = scene.name(master % 3);
        eventually("the worker is busy", || finished().contains(name).then_some(()));
        scene.cluster.hand_to(scene.name((master + 1) % 3));
    }

    scene.order("hurry");
    let log = eventually("all tasks finish", || {
        Some(finished()).filter(|it| it.lines().count() >= TASKS)
    });
    let mut numbers: Vec<usize> = log.split_whitespace().filter_map(|it| it.parse().ok()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..TASKS));
    assert!(log.contains(scene.name((first + 2) % 3)), "the queue was empty before the last move");
}
