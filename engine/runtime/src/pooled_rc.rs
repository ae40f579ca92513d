//! An `Rc` whose allocations are recycled. Each disk read or write uses two `Rc`s, which would otherwise cost two
//! heap allocations.

use std::cell::RefCell;
use std::mem::{ManuallyDrop, MaybeUninit};
use std::ops::Deref;
use std::rc::Rc;
use std::thread::LocalKey;

/// The maximum number of empty allocations that a thread keeps per type. Any more are freed.
const SPARE_MAX: usize = 4096;

/// A thread's empty `Rc` allocations for one type.
pub(crate) type BoxPool<T> = RefCell<Vec<Rc<MaybeUninit<T>>>>;

/// A type whose `Rc` allocations are recycled.
pub(crate) trait Boxed: Sized + 'static {
    /// Returns this thread's pool of empty allocations for the type.
    fn spare() -> &'static LocalKey<BoxPool<Self>>;
}

/// A reference-counted value. Dropping the last reference keeps the allocation in a thread-local pool for reuse.
#[derive(Debug)]
pub(crate) struct PooledRc<T: Boxed>(ManuallyDrop<Rc<T>>);

impl<T: Boxed> PooledRc<T> {
    pub(crate) fn new(value: T) -> PooledRc<T> {
        let spare = T::spare().try_with(|spare| spare.borrow_mut().pop()).ok().flatten();
        let rc = match spare {
            Some(mut empty) => {
                Rc::get_mut(&mut empty).expect("an empty box has one owner").write(value);
                // SAFETY: the value was written in the line above.
                unsafe { empty.assume_init() }
            }
            None => Rc::new(value),
        };
        PooledRc(ManuallyDrop::new(rc))
    }
}

impl<T: Boxed> Clone for PooledRc<T> {
    fn clone(&self) -> Self {
        PooledRc(self.0.clone())
    }
}

impl<T: Boxed> Deref for PooledRc<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Boxed> Drop for PooledRc<T> {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: `self.0` is not used after this.
        let mut rc = unsafe { ManuallyDrop::take(&mut self.0) };
        if Rc::get_mut(&mut rc).is_none() {
            return;
        }
        let raw = Rc::into_raw(rc).cast_mut();
        // SAFETY: this is the only reference, so the value is dropped exactly once here and never accessed again.
        // `MaybeUninit<T>` has the size and alignment of `T`, as `Rc::from_raw` requires.
        let empty = unsafe {
            std::ptr::drop_in_place(raw);
            Rc::from_raw(raw.cast::<MaybeUninit<T>>())
        };
        // If the thread is exiting and its pool is already destroyed, the allocation is freed.
        let _ = T::spare().try_with(|spare| {
            let mut spare = spare.borrow_mut();
            if spare.len() < SPARE_MAX {
                spare.push(empty);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Noted(Rc<RefCell<Vec<u32>>>, u32);

    impl Drop for Noted {
        fn drop(&mut self) {
            self.0.borrow_mut().push(self.1);
        }
    }

    impl Boxed for Noted {
        fn spare() -> &'static LocalKey<BoxPool<Noted>> {
            thread_local! { static SPARE: BoxPool<Noted> = const { RefCell::new(Vec::new()) } }
            &SPARE
        }
    }

    #[test]
    fn last_owner_drops_the_value_once_and_the_allocation_is_reused() {
        let dropped = Rc::new(RefCell::new(Vec::new()));
        let first = PooledRc::new(Noted(dropped.clone(), 1));
        let place = std::ptr::from_ref::<Noted>(&first);
        let other = first.clone();
        drop(first);
        assert_eq!((dropped.borrow().len(), other.1), (0, 1));
        drop(other);
        assert_eq!(*dropped.borrow(), [1]);
        let second = PooledRc::new(Noted(dropped.clone(), 2));
        assert_eq!(std::ptr::from_ref::<Noted>(&second), place, "the same box");
        assert_eq!(second.1, 2);
        drop(second);
        assert_eq!(*dropped.borrow(), [1, 2]);
    }
}
