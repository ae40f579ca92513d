//! Encodes a response result by result, for requests whose results can be far larger than the request.
//!
//! Encoded results take much less memory than their structs, and the handler can yield between them. They are charged
//! as unsent responses while they grow.

use base::io::Runtime;
use wire::codec::{Field, FrameStart, Shape};
use wire::{Message, ResponseHeader, Writer};

use super::call::ApiCall;
use crate::node::client::connection::reply::Reply;
use crate::node::context::limits::{REPLY_BYTES_MAX, WIDE_RESPONSE_BYTES_MAX, WIDE_RESPONSE_BYTES_MIN};
use crate::node::context::sync::local_lock::LocalLockGuard;

/// A response that is being encoded. Its last field must be the array of results.
pub(crate) struct IncrementalResponse<'c, R: Runtime> {
    call: &'c ApiCall<'c, R>,
    writer: Writer,
    /// The start of the frame, until the response is finished.
    frame: Option<FrameStart>,
    shape: Shape,
    charged_bytes: usize,
    bytes_max: usize,
    /// Held from the moment that the response is large, so that a core builds only one such response at a time.
    turn: Option<LocalLockGuard<'c>>,
}

impl<'c, R: Runtime> IncrementalResponse<'c, R> {
    /// Begins a response of type `M`, which will have `results` results.
    pub(crate) fn begin<'m, M: Message<'m> + Default>(call: &'c ApiCall<'c, R>, results: usize) -> Self {
        let buffers = call.out.buffers();
        let mut writer = buffers.writer();
        let frame = Some(writer.begin_frame());
        let header = ResponseHeader { correlation_id: call.header.correlation_id };
        header.encode(M::KEY, call.version(), &mut writer);

        let shape = M::KEY.shape(call.version()).expect("the request was decoded in this version");
        let bytes_max = buffers.unsent_limit().clamp(WIDE_RESPONSE_BYTES_MIN, WIDE_RESPONSE_BYTES_MAX);
        let mut response = Self { call, writer, frame, shape, charged_bytes: 0, bytes_max, turn: None };

        let mut body = M::default();
        body.throttle(call.session.throttle.throttle_time_ms(call.core));
        response.open(&body, results);
        response
    }

    /// Begins a struct whose last field is an array, which must be empty in `parent`. Push `count` elements, and then
    /// call [`Self::close`].
    pub(crate) fn open<'f>(&mut self, parent: &impl Field<'f>, count: usize) {
        // The encoding ends with the length of the empty array and, in flexible versions, the number of tags.
        let ending: &[u8] = if self.shape.flexible { &[1, 0] } else { &[0; 4] };
        parent.write(&mut self.writer, self.shape);

        let mut encoded = std::mem::take(&mut self.writer).into_head();
        assert!(encoded.ends_with(ending), "the struct must end with an empty array");
        encoded.truncate(encoded.len() - ending.len());

        self.writer = Writer::with_buffer(encoded);
        self.writer.count(Some(count), self.shape);
    }

    /// Ends the struct that was opened last.
    pub(crate) fn close(&mut self) {
        if self.shape.flexible {
            self.writer.uvarint(0);
        }
    }

    /// Appends a result, and offers to yield. Do not wait for other clients or for the quorum between results.
    pub(crate) async fn push<'f>(&mut self, result: &impl Field<'f>) {
        let (core, buffers) = (self.call.core, self.call.out.buffers());
        let work = core.begin_work();
        result.write(&mut self.writer, self.shape);

        let bytes = self.writer.total_bytes();
        buffers.add_unsent(bytes - self.charged_bytes);
        self.charged_bytes = bytes;
        core.end_work(work).await;

        if bytes > REPLY_BYTES_MAX {
            self.wait_for_turn().await;
        }
    }

    /// Returns the size of the largest result that may be built without [`Self::wait_for_turn`].
    pub(crate) fn spare_bytes(&self) -> usize {
        if self.turn.is_some() { usize::MAX } else { REPLY_BYTES_MAX.saturating_sub(self.charged_bytes) }
    }

    /// Waits until this is the only large response that the core builds.
    pub(crate) async fn wait_for_turn(&mut self) {
        if self.turn.is_none() {
            self.turn = Some(self.call.core.wide_responses.lock().await);
            self.call.out.buffers().close_slow_connections();
        }
    }

    /// Returns whether the response has reached its size limit. The remaining results must then be short errors.
    pub(crate) fn is_full(&self) -> bool {
        self.charged_bytes > self.bytes_max
    }

    /// Queues the response.
    pub(crate) fn finish(mut self) {
        self.close();
        self.writer.end_frame(self.frame.take().expect("a response is finished once"));

        // The outbox charges the response from here on.
        let (out, writer) = (self.call.out, std::mem::take(&mut self.writer));
        drop(self);
        out.reply(Reply::new(writer));
    }
}

impl<R: Runtime> Drop for IncrementalResponse<'_, R> {
    fn drop(&mut self) {
        self.call.out.buffers().remove_unsent(self.charged_bytes);
    }
}
