//! Runs `scalwsctl`.

fn main() -> std::process::ExitCode {
    scalwsctl::main()
}
