use super::Allowed;
use super::value::ConfigValue;

const NAMES: &[&str] = &["auto", "io_uring", "epoll"];

/// The kernel interface through which a broker does I/O: `io.engine`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum IoEngineChoice {
    /// io_uring if the process may use it, and otherwise epoll.
    #[default]
    Auto,
    /// The broker does not start without io_uring.
    IoUring,
    /// epoll for sockets, and threads for files.
    Epoll,
}

impl IoEngineChoice {
    pub(crate) const ALLOWED: Allowed = Allowed::OneOf(NAMES);
}

impl ConfigValue for IoEngineChoice {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        [Self::Auto, Self::IoUring, Self::Epoll]
            .into_iter()
            .find(|it| NAMES[*it as usize].eq_ignore_ascii_case(text.trim()))
    }

    fn text(&self, _: &Allowed) -> String {
        NAMES[*self as usize].to_owned()
    }
}
