//! Tests of the group coordinator through its public interface.

mod groups;
