//! The thread that runs the engine, and the channel through which handles reach it.
//!
//! The thread has its own Tokio runtime, so the public futures work on any executor.

use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use driftwood_sync::encryption::is_reserved;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep_until;

use super::{Engine, Pool, RunningTask, Settings, connection};
use crate::coverage::Coverage;
use crate::driver::connections::Incoming;
use crate::error::{Error, Result};
use crate::storage::Storage;

/// How often to check for writes by other processes, and to store acknowledgements.
const TICK_PERIOD: Duration = Duration::from_millis(200);
/// A busy engine pauses this long once per `TICK_PERIOD`, so that other processes can get the data folder's lock.
const FAIRNESS_PAUSE: Duration = Duration::from_millis(10);

/// A condition that is checked after each batch of the engine's work. It returns `true` once it no longer needs checking.
type Waiter = Box<dyn FnMut(&Engine) -> bool + Send>;

enum Command {
    Run(Box<dyn FnOnce(&mut Engine) + Send>),
    Wait(Waiter),
    Close(oneshot::Sender<Result<()>>),
}

pub(crate) struct Worker {
    commands: mpsc::UnboundedSender<Command>,
    thread: Option<JoinHandle<()>>,
    pub(crate) coverage: Coverage,
}

impl Worker {
    pub(crate) fn spawn(storage: &Storage, settings: Settings) -> Result<Self> {
        let pool = Pool::new(storage, settings.replica)?;
        let coverage = storage.coverage.clone();
        let (failed, storage) = (
            Error::io("start the sync thread for", storage.path()),
            storage.clone(),
        );
        // Sockets get their own thread, because the engine blocks on the disk.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("driftwood-net")
            .enable_all()
            .build()
            .map_err(&failed)?;
        let (commands, receiver) = mpsc::unbounded_channel();
        let thread = thread::Builder::new()
            .name("driftwood".into())
            .spawn(move || {
                let (engine, incoming) = Engine::new(storage, settings, pool);
                runtime.block_on(run(engine, incoming, receiver));
                runtime.shutdown_background();
            })
            .map_err(&failed)?;
        Ok(Self {
            commands,
            thread: Some(thread),
            coverage,
        })
    }

    /// Returns the coverage. For a reserved name, it first waits until the engine has the latest keys.
    pub(crate) async fn coverage_for(&self, name: &str) -> Result<&Coverage> {
        if is_reserved(name) {
            self.call(|_| Ok(())).await?;
        }
        Ok(&self.coverage)
    }

    /// Queues an action. It is dropped if the repo is closed.
    pub(crate) fn send(&self, action: impl FnOnce(&mut Engine) + Send + 'static) {
        let _ = self.commands.send(Command::Run(Box::new(action)));
    }

    /// Runs an action and returns its result.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut Engine) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (reply, result) = oneshot::channel();
        self.send(|engine| drop(reply.send(action(engine))));
        result.await.map_err(|_| Error::Closed)?
    }

    /// Runs a query after each batch of the engine's work, until it returns a value or fails.
    pub(crate) async fn poll<T: Send + 'static>(
        &self,
        mut query: impl FnMut(&Engine) -> Result<Option<T>> + Send + 'static,
    ) -> Result<T> {
        let (reply, result) = oneshot::channel();
        let mut reply = Some(reply);
        let _ = self.commands.send(Command::Wait(Box::new(move |engine| {
            if let Some(result) = query(engine).transpose() {
                let _ = reply.take().map(|reply| reply.send(result));
            }
            reply.as_ref().is_none_or(oneshot::Sender::is_closed)
        })));
        result.await.map_err(|_| Error::Closed)?
    }

    pub(crate) async fn wait_until(
        &self,
        mut condition: impl FnMut(&Engine) -> Result<bool> + Send + 'static,
    ) -> Result<()> {
        self.poll(move |engine| Ok(condition(engine)?.then_some(())))
            .await
    }

    /// Starts a task and returns its result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        start: impl FnOnce(&mut Engine) -> Result<RunningTask<T>> + Send + 'static,
    ) -> Result<T> {
        let running = self.call(start).await?;
        self.poll(move |_| running.take().transpose()).await
    }

    /// Waits for the end of the engine's current batch of work, and of a task if there is one.
    pub(crate) async fn finish(&self, task: Option<RunningTask>) -> Result<()> {
        self.wait_until(move |_| Ok(task.as_ref().is_none_or(|it| it.take().is_some())))
            .await
    }

    /// Asks the relay for everything that it has stored by now; see [`Engine::has_answer`].
    pub(crate) async fn ask_relay(&self) -> Result<u64> {
        self.call(|engine| Ok(engine.ask_relay())).await
    }

    pub(crate) fn close(&self) -> oneshot::Receiver<Result<()>> {
        let (reply, result) = oneshot::channel();
        let _ = self.commands.send(Command::Close(reply));
        result
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.close());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn run(
    mut engine: Engine,
    mut incoming: Incoming,
    mut commands: mpsc::UnboundedReceiver<Command>,
) {
    let mut waiters: Vec<Waiter> = Vec::new();
    let mut ticked = Instant::now();
    let mut batch = Vec::new();
    let reply = 'running: loop {
        tokio::select! {
            () = connection::step(&engine.shell, &mut incoming) => {}
            () = engine.attachments.step() => {}
            () = engine.shell.vaults.signal.wake.notified() => {}
            Some(command) = commands.recv() => batch.push(command),
            () = sleep_until((ticked + TICK_PERIOD).into()) => {}
        }
        batch.extend((0..commands.len()).map_while(|_| commands.try_recv().ok()));
        engine.shell.update_keys();
        for command in batch.drain(..) {
            match command {
                Command::Run(action) => action(&mut engine),
                Command::Wait(waiter) => waiters.push(waiter),
                Command::Close(reply) => break 'running reply,
            }
        }
        let is_tick = ticked.elapsed() >= TICK_PERIOD;
        if is_tick {
            engine.tick();
        }
        let has_locked = engine.turn();
        waiters.retain_mut(|waiter| !waiter(&engine));
        if is_tick {
            if has_locked {
                tokio::time::sleep(FAIRNESS_PAUSE).await;
            }
            ticked = Instant::now();
        }
    };
    let result = engine.finish();
    waiters.retain_mut(|waiter| !waiter(&engine));
    let closing = engine.shell.connections.borrow_mut().close();
    incoming.drain(closing).await;
    drop(engine);
    let _ = reply.send(result);
}
