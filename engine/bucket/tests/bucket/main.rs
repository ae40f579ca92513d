//! Tests the bucket client against a temporary directory, and against a scripted S3 server on the loopback interface.

mod directory;
mod mock;
mod s3;

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use metadata::config::{BrokerSettings, TieringSettings};

fn settings(url: &str) -> TieringSettings {
    TieringSettings { url: Some(url.to_owned()), ..BrokerSettings::parse(&[]).unwrap().tiering }
}

/// Awaits a request without a Tokio runtime, as a core does.
fn wait<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (waker, mut future) = (Waker::from(Arc::new(Unpark(std::thread::current()))), pin!(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}
