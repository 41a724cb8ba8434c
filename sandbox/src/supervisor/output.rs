//! Standard streams of a job: captures its output up to a limit, and writes its input.
//!
//! The pipes are non-blocking, because the poll loop in `supervise.rs` serves all of them.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::pipe2;

use crate::clock;
use crate::job::outcome::OutputStream;

/// Maximum size of one read. A capture reads and discards at most this much beyond its limit.
const CHUNK_BYTES: usize = 16 * 1024;

/// Result of one read from an output stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadStatus {
    /// The stream is still open.
    Open,
    LimitExceeded,
    /// The job has closed the stream.
    Closed,
}

/// Where an output stream is kept.
#[derive(Debug)]
pub(crate) enum Sink {
    Bytes(Vec<u8>),
    File(File),
}

impl Default for Sink {
    fn default() -> Self {
        Sink::Bytes(Vec::new())
    }
}

/// An output stream of the job, read up to its limit.
#[derive(Debug)]
pub(crate) struct OutputCapture {
    pipe: Option<File>,
    sink: Sink,
    len: u64,
    limit: u64,
}

fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(pipe2(OFlag::O_CLOEXEC)?)
}

fn nonblocking(fd: OwnedFd) -> io::Result<File> {
    fcntl(&fd, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(File::from(fd))
}

impl OutputCapture {
    /// Returns the capture and the end of the pipe that the job writes to.
    pub(crate) fn new(sink: Sink, limit: u64) -> io::Result<(Self, OwnedFd)> {
        let (read, write) = pipe()?;
        Ok((OutputCapture { pipe: Some(nonblocking(read)?), sink, len: 0, limit }, write))
    }

    pub(crate) fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.pipe.as_ref().map(AsFd::as_fd)
    }

    /// Reads available data without blocking.
    pub(crate) fn read(&mut self) -> ReadStatus {
        let Some(pipe) = &mut self.pipe else {
            return ReadStatus::Closed;
        };
        // The buffer is on the stack, because allocating it would cost more than reading a small output.
        let mut chunk = [0u8; CHUNK_BYTES];
        let status = match pipe.read(&mut chunk) {
            Ok(0) => ReadStatus::Closed,
            Ok(count) => self.keep(chunk.get(..count).unwrap_or_default()),
            Err(e)
                if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) =>
            {
                return ReadStatus::Open;
            }
            Err(_) => ReadStatus::Closed,
        };
        // Closing the pipe ends the reading: a job that writes without end costs the node nothing
        // more.
        if status != ReadStatus::Open {
            self.pipe = None;
        }
        status
    }

    /// Keeps as much of a chunk as the limit allows. A file that cannot grow counts as a limit.
    fn keep(&mut self, chunk: &[u8]) -> ReadStatus {
        let remaining = usize::try_from(self.limit - self.len).unwrap_or(usize::MAX);
        let kept = chunk.get(..remaining).unwrap_or(chunk);
        let written = match &mut self.sink {
            Sink::Bytes(bytes) => bytes.write_all(kept),
            Sink::File(file) => file.write_all(kept),
        };
        self.len += kept.len() as u64;
        if written.is_ok() && kept.len() == chunk.len() {
            ReadStatus::Open
        } else {
            ReadStatus::LimitExceeded
        }
    }

    /// The output, unless it went to a file.
    pub(crate) fn take_bytes(&mut self) -> Vec<u8> {
        match &mut self.sink {
            Sink::Bytes(bytes) => std::mem::take(bytes),
            Sink::File(_) => Vec::new(),
        }
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }
}

/// Writes the standard input of the job.
pub(crate) struct StdinFeed<'a> {
    pipe: Option<File>,
    source: BufReader<Box<dyn Read + 'a>>,
    written: u64,
}

impl<'a> StdinFeed<'a> {
    /// Returns the feed and the end of the pipe that the job reads from. The job sees end of file at
    /// the end of the source, or at its first error.
    pub(crate) fn new(source: Box<dyn Read + 'a>) -> io::Result<(Self, OwnedFd)> {
        let (read, write) = pipe()?;
        let mut source = BufReader::with_capacity(CHUNK_BYTES, source);
        let has_input = source.fill_buf().is_ok_and(|first| !first.is_empty());
        // Without input, the writing end is closed here, so that the job sees end of file at once.
        let pipe = if has_input { Some(nonblocking(write)?) } else { None };
        Ok((StdinFeed { pipe, source, written: 0 }, read))
    }

    pub(crate) fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.pipe.as_ref().map(AsFd::as_fd)
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Writes a chunk without blocking. Ignores errors, because a job need not read its input.
    pub(crate) fn write(&mut self) {
        let Some(pipe) = &mut self.pipe else { return };
        match self.source.fill_buf().and_then(|chunk| pipe.write(chunk)) {
            Err(e)
                if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Ok(0) | Err(_) => self.pipe = None,
            Ok(count) => {
                self.source.consume(count);
                self.written += count as u64;
            }
        }
    }
}

/// Reads what remains in the pipes of a job that has ended, and returns the first stream that exceeds its limit.
///
/// `timeout` limits only the wait for a stream to close. Data that is there already is always read, so a busy host
/// does not truncate an output.
pub(crate) fn drain(
    stdout: &mut OutputCapture,
    stderr: &mut OutputCapture,
    timeout: Duration,
) -> Option<OutputStream> {
    let deadline = clock::now() + timeout;
    let mut exceeded = None;
    loop {
        let open = [stdout.fd(), stderr.fd()].into_iter().flatten();
        let mut fds: Vec<_> = open.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        let left = deadline.saturating_duration_since(clock::now());
        let left = PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO);
        if fds.is_empty() || matches!(poll(&mut fds, left), Ok(0) | Err(_)) {
            return exceeded;
        }
        drop(fds);
        for (capture, stream) in
            [(&mut *stdout, OutputStream::Stdout), (&mut *stderr, OutputStream::Stderr)]
        {
            if capture.read() == ReadStatus::LimitExceeded {
                exceeded.get_or_insert(stream);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffered_output_is_drained_after_the_timeout() {
        let (mut stdout, stdout_end) = OutputCapture::new(Sink::default(), 1 << 20).unwrap();
        let (mut stderr, stderr_end) = OutputCapture::new(Sink::default(), 1000).unwrap();
        let mut ends = [stdout_end, stderr_end].map(File::from);
        for end in &mut ends {
            end.write_all(&[7u8; 3 * CHUNK_BYTES]).unwrap();
        }
        let exceeded = drain(&mut stdout, &mut stderr, Duration::ZERO);
        assert_eq!(stdout.len(), 3 * CHUNK_BYTES as u64);
        assert_eq!(exceeded, Some(OutputStream::Stderr));
    }

    #[test]
    fn excess_output_is_truncated_at_the_limit() {
        let (mut capture, write) = OutputCapture::new(Sink::default(), 1000).unwrap();
        File::from(write).write_all(&[7u8; 1001]).unwrap();
        assert_eq!(capture.read(), ReadStatus::LimitExceeded);
        assert_eq!(capture.take_bytes(), vec![7u8; 1000]);
    }

    #[test]
    fn output_of_exactly_the_limit_is_accepted() {
        let (mut capture, write) = OutputCapture::new(Sink::default(), 1000).unwrap();
        File::from(write).write_all(&[7u8; 1000]).unwrap();
        assert_eq!(capture.read(), ReadStatus::Open);
        assert_eq!(capture.read(), ReadStatus::Closed);
        assert_eq!(capture.len(), 1000);
    }

    #[test]
    fn the_feed_ends_when_the_reader_closes_the_pipe() {
        let (mut feed, read) = StdinFeed::new(Box::new(io::repeat(1))).unwrap();
        feed.write();
        assert!(feed.written() > 0 && feed.fd().is_some());
        drop(read);
        feed.write();
        assert!(feed.fd().is_none());
    }
}
