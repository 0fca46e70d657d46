//! Schedules the steps. No step keeps two cores busy throughout, so two [lanes](Lane) of steps run in the background.
//! Their output is buffered, so that all output appears in step order.

use super::steps::{Lane, Step};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// How a step ended.
pub(super) enum End {
    Ran { ok: bool, took: Duration },
    Skipped { need: &'static str },
}

/// Receives the output and the result of each step, in step order.
pub(super) trait Audience {
    fn begin(&mut self, step: &Step);
    fn line(&mut self, line: String);
    /// Returns whether the steps that depend on this one may run.
    fn end(&mut self, step: &Step, end: End) -> bool;
}

enum Held {
    Line(String),
    End(End),
}

/// Calls `perform` for each step whose dependencies passed. `perform` forwards the step's output and returns whether it passed.
///
/// Dependencies must precede their dependents.
pub(super) fn take(
    steps: &[&'static Step],
    perform: impl Fn(&Step, &mut dyn FnMut(String)) -> bool + Send + Sync + 'static,
    audience: &mut impl Audience,
) {
    let run = Arc::new(Run {
        steps: steps.iter().map(|&step| (step, OnceLock::new())).collect(),
        perform,
    });
    let lanes = [Lane::Ahead, Lane::Installs].map(|lane| {
        let ((sender, held), run) = (mpsc::channel(), Arc::clone(&run));
        thread::spawn(move || run.ahead(lane, &sender));
        (lane, held)
    });
    for (step, good) in &run.steps {
        audience.begin(step);
        let end = match lanes.iter().find(|(lane, _)| *lane == step.lane) {
            Some((_, held)) => replay(held, audience),
            None => run.step(step, &mut |line| audience.line(line)),
        };
        let is_good = audience.end(step, end);
        good.get_or_init(|| is_good);
    }
}

/// Forwards the output of a lane's next step, and returns its end.
fn replay(held: &Receiver<Held>, audience: &mut impl Audience) -> End {
    loop {
        match held.recv().expect("every background step reports its end") {
            Held::Line(line) => audience.line(line),
            Held::End(end) => return end,
        }
    }
}

struct Run<P> {
    /// Each step and whether it passed. The flag is set when a background step ends, and when another step is reported.
    steps: Vec<(&'static Step, OnceLock<bool>)>,
    perform: P,
}

impl<P: Fn(&Step, &mut dyn FnMut(String)) -> bool> Run<P> {
    fn ahead(&self, lane: Lane, sender: &Sender<Held>) {
        // Sending fails only if the main thread is exiting.
        let hold = |what| drop(sender.send(what));
        for (step, good) in self.steps.iter().filter(|(step, _)| step.lane == lane) {
            let end = self.step(step, &mut |line| hold(Held::Line(line)));
            good.get_or_init(|| matches!(end, End::Ran { ok: true, .. }));
            hold(Held::End(end));
        }
    }

    /// Waits for the step's dependencies, and runs it if they passed.
    fn step(&self, step: &Step, line: &mut dyn FnMut(String)) -> End {
        for (other, good) in &self.steps {
            if step.needs.contains(&other.name) && !good.wait() {
                return End::Skipped { need: other.name };
            }
        }
        let started = Instant::now();
        let ok = (self.perform)(step, line);
        let took = started.elapsed();
        End::Ran { ok, took }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::steps::STEP;
    use std::sync::Mutex;

    impl Audience for Vec<String> {
        fn begin(&mut self, step: &Step) {
            self.push(format!("{}:", step.name));
        }

        fn line(&mut self, line: String) {
            self.push(line);
        }

        fn end(&mut self, _: &Step, end: End) -> bool {
            self.push(match end {
                End::Ran { ok, .. } => format!("{ok}."),
                End::Skipped { need } => format!("without {need}."),
            });
            matches!(end, End::Ran { ok: true, .. })
        }
    }

    const fn step(name: &'static str, needs: &'static [&'static str], lane: Lane) -> Step {
        Step {
            name,
            needs,
            lane,
            ..STEP
        }
    }

    #[test]
    fn background_step_runs_early_but_prints_in_order() {
        static STEPS: [Step; 3] = [
            step("first", &[], Lane::Main),
            step("build", &[], Lane::Installs),
            step("early", &["build"], Lane::Ahead),
        ];
        let (done, wait) = mpsc::channel();
        let wait = Mutex::new(wait);
        let mut shown = Vec::new();
        let perform = move |step: &Step, line: &mut dyn FnMut(String)| {
            let patience = Duration::from_secs(60);
            let ok = step.lane != Lane::Main || wait.lock().unwrap().recv_timeout(patience).is_ok();
            line(step.name.to_uppercase());
            ok && (step.name != "early" || done.send(()).is_ok())
        };
        take(&STEPS.each_ref(), perform, &mut shown);
        assert_eq!(
            shown.join(" "),
            "first: FIRST true. build: BUILD true. early: EARLY true."
        );
    }

    #[test]
    fn failed_step_skips_only_its_dependents() {
        static STEPS: [Step; 5] = [
            step("bad", &[], Lane::Main),
            step("a", &["bad"], Lane::Ahead),
            step("b", &["a"], Lane::Main),
            step("c", &[], Lane::Ahead),
            step("d", &["c"], Lane::Main),
        ];
        let mut shown = Vec::new();
        take(&STEPS.each_ref(), |step, _| step.name != "bad", &mut shown);
        assert_eq!(
            shown.join(" "),
            "bad: false. a: without bad. b: without a. c: true. d: true."
        );
    }
}
