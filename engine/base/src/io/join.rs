//! Runs futures concurrently, for code that is off the data path.

use std::cell::RefCell;

use futures_util::future::{LocalBoxFuture, join_all};

/// Like [`join_all`], which compiles a large scheduler for every type of future. This function shares one scheduler
/// between all callers, at the cost of an allocation per future.
pub async fn join_all_boxed<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let futures: Vec<F> = futures.into_iter().collect();
    let mut outputs = Vec::new();
    outputs.resize_with(futures.len(), || None);

    let mut boxed: Vec<LocalBoxFuture<'_, ()>> = Vec::with_capacity(futures.len());
    for (future, output) in futures.into_iter().zip(&mut outputs) {
        boxed.push(Box::pin(async move { *output = Some(future.await) }));
    }
    join_all(boxed).await;

    outputs.into_iter().map(|output| output.expect("every future has finished")).collect()
}

/// Like [`join_all_boxed`], but runs at most `limit` futures at once, and starts the next when one has finished.
pub async fn join_bounded<F: Future>(limit: usize, futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let queue = RefCell::new(futures.into_iter().enumerate());
    let run_queue = |_| async {
        let mut outputs = Vec::new();
        loop {
            let Some((index, future)) = queue.borrow_mut().next() else { return outputs };
            outputs.push((index, future.await));
        }
    };

    let mut outputs: Vec<_> = join_all_boxed((0..limit).map(run_queue)).await.into_iter().flatten().collect();
    outputs.sort_unstable_by_key(|(index, _)| *index);
    outputs.into_iter().map(|(_, output)| output).collect()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn outputs_are_in_input_order_when_the_futures_finish_in_reverse() {
        for count in [0, 1, 7, 100] {
            let unfinished = &Cell::new(count);
            let finish_in_turn = |index: usize| {
                poll_fn(move |cx| {
                    if unfinished.get() > index + 1 {
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    unfinished.set(index);
                    Poll::Ready(index)
                })
            };

            let mut joined = pin!(join_all_boxed((0..count).map(finish_in_turn)));
            let mut polls =
                (0..=count * count).map(|_| joined.as_mut().poll(&mut Context::from_waker(Waker::noop())));
            assert_eq!(polls.find(Poll::is_ready), Some(Poll::Ready((0..count).collect())));
        }
    }
}
