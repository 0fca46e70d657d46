//! The `driftwood-relay` binary. It runs a command, or serves until SIGINT, SIGTERM or SIGHUP.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;

use std::future::Future;
use std::io::Write as _;
use std::process::ExitCode;

use anyhow::Context as _;
use driftwood_relay::config::{Args, Config, Options};
use driftwood_relay::logging;
use driftwood_relay::server::{Server, blocking_threads};

fn main() -> ExitCode {
    match start() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("driftwood-relay: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the relay or a command. Returns `false` if the command found a problem.
fn start() -> anyhow::Result<bool> {
    #[cfg(unix)]
    if launcher_outlives_terminal() {
        ignore_hangup().context("cannot ignore SIGHUP")?;
    }
    let mut args = Args::read();
    let (print, expiry) = (args.print_config(), args.take_expiry_command());
    let (config, options, command) = args.into_parts()?;
    if print {
        let _ = std::io::stdout().write_all((config.to_toml() + &options.to_toml()).as_bytes());
        return Ok(true);
    }
    if let Some(command) = expiry {
        command.run(&config, &options, &mut std::io::stdout().lock())?;
        return Ok(true);
    }
    if let Some(command) = command {
        return command.run_with_options(&config, &options, &mut std::io::stdout().lock());
    }
    logging::start(&config.log).with_context(|| format!("--log {}", config.log))?;
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    allocator::release_freed_memory(driftwood_relay::server::memory_bytes(&options)?)
        .context("cannot start the allocator thread")?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .max_blocking_threads(blocking_threads(&options)?)
        .build()
        .context("cannot start the async runtime")?;
    // Running on a worker thread lets messages pass between tasks without waking another thread.
    let served = runtime.block_on(runtime.spawn(run(config, options)));
    served.context("the relay panicked")??;
    Ok(true)
}

async fn run(config: Config, options: Options) -> anyhow::Result<()> {
    // Installed first, so that a signal during a slow start also shuts down cleanly.
    let shutdown = shutdown_signal()?;
    let server = Server::bind_with_options(&config, &options, None).await?;
    // Scripts wait for this line. A closed stdout is not an error.
    let mut out = std::io::stdout();
    let scheme = if server.is_secure() { "wss" } else { "ws" };
    let _ = writeln!(out, "listening on {scheme}://{}/sync", server.address());
    if let Some(address) = server.quic_address() {
        let _ = writeln!(out, "listening on quic://{address}");
    }
    let _ = out.flush();
    Box::pin(server.serve(shutdown)).await?;
    Ok(())
}

/// Resolves at the first SIGINT or SIGTERM after this call, or at SIGHUP (terminal closed) unless that is ignored.
#[cfg(unix)]
fn shutdown_signal() -> anyhow::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate()).context("cannot wait for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot wait for SIGINT")?;
    let hangup = (!outlives_terminal() && !launcher_outlives_terminal())
        .then(|| signal(SignalKind::hangup()));
    let mut hangup = hangup.transpose().context("cannot wait for SIGHUP")?;
    let hung_up = async move {
        match &mut hangup {
            Some(hangup) => hangup.recv().await,
            None => std::future::pending().await,
        }
    };
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hung_up => {}
        }
        tracing::info!("shutting down");
    })
}

/// Whether SIGHUP is ignored, as under `nohup`. This can be checked only on Linux. On other systems the function returns
/// `true`, so that the relay leaves the inherited SIGHUP handling unchanged.
#[cfg(unix)]
fn outlives_terminal() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|it| it.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_none_or(|mask| mask & 1 == 1)
}

/// Whether the npm launcher was started under `nohup`. Node.js resets an ignored SIGHUP, so the launcher sets an
/// environment variable instead.
#[cfg(unix)]
fn launcher_outlives_terminal() -> bool {
    std::env::var_os("DRIFTWOOD_IGNORE_SIGHUP").is_some_and(|value| value == "1")
}

/// Ignores SIGHUP by installing a Tokio handler. Tokio never removes a signal handler, so it outlives the temporary runtime.
#[cfg(unix)]
fn ignore_hangup() -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    runtime.block_on(async { signal(SignalKind::hangup()).map(drop) })
}

/// Resolves when the user interrupts.
#[cfg(not(unix))]
#[allow(clippy::unnecessary_wraps)]
fn shutdown_signal() -> anyhow::Result<impl Future<Output = ()>> {
    Ok(async {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    })
}
