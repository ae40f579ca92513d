//! A non-allocating array: either a view of a decoded frame or a borrowed slice to encode.

use std::fmt;

use super::field::array_size_min;
use super::{DecodeError, Field, Reader, Shape, Writer};

/// A non-allocating array for the hot paths. A decoded list is a view of the frame, and its elements are validated
/// once during decoding. The list caches the first element, because most requests have one topic with one partition,
/// and parses the other elements again during iteration. A list created with [`List::of`] borrows a slice.
#[derive(Clone)]
pub struct List<'a, T> {
    repr: Repr<'a, T>,
}

#[derive(Clone)]
enum Repr<'a, T> {
    Items(&'a [T]),
    Wire { first: Option<T>, others: u32, body: Reader<'a>, shape: Shape },
}

impl<'a, T> List<'a, T> {
    /// Creates a list that borrows `items` for encoding.
    pub const fn of(items: &'a [T]) -> Self {
        Self { repr: Repr::Items(items) }
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        match &self.repr {
            Repr::Items(items) => items.len(),
            Repr::Wire { first, others, .. } => usize::from(first.is_some()) + *others as usize,
        }
    }

    /// Returns whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<'a, T: Field<'a> + Clone> List<'a, T> {
    /// Iterates over the elements in order.
    pub fn iter(&self) -> ListIter<'a, T> {
        ListIter { list: self.clone() }
    }
}

/// Iterates over a [`List`].
pub struct ListIter<'a, T> {
    list: List<'a, T>,
}

impl<'a, T: Field<'a> + Clone> Iterator for ListIter<'a, T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        match &mut self.list.repr {
            Repr::Items(items) => {
                let (first, rest) = items.split_first()?;
                *items = rest;
                Some(first.clone())
            }
            Repr::Wire { first, others, body, shape } => first.take().or_else(|| {
                *others = others.checked_sub(1)?;
                Some(T::read(body, *shape).expect("the decoder has read these elements before"))
            }),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.list.len(), Some(self.list.len()))
    }
}

impl<'a, T: Field<'a> + Clone> ExactSizeIterator for ListIter<'a, T> {}

impl<'a, T: Field<'a> + Clone> IntoIterator for List<'a, T> {
    type Item = T;
    type IntoIter = ListIter<'a, T>;
    fn into_iter(self) -> ListIter<'a, T> {
        ListIter { list: self }
    }
}

impl<'a, T: Field<'a> + Clone> IntoIterator for &List<'a, T> {
    type Item = T;
    type IntoIter = ListIter<'a, T>;
    fn into_iter(self) -> ListIter<'a, T> {
        self.iter()
    }
}

impl<'a, T: Field<'a> + Clone> Field<'a> for List<'a, T> {
    fn size_min(shape: Shape) -> usize {
        array_size_min(shape)
    }

    fn read(r: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        let count = r.count(T::size_min(shape), shape)?.ok_or(DecodeError::Null { at: r.position() })?;
        let first = if count > 0 { Some(T::read(r, shape)?) } else { None };
        let (others, body) = (count.saturating_sub(1), *r);
        for _ in 0..others {
            T::read(r, shape)?;
        }
        Ok(Self { repr: Repr::Wire { first, others, body, shape } })
    }

    fn write(&self, w: &mut Writer, shape: Shape) {
        w.count(Some(self.len()), shape);
        match &self.repr {
            Repr::Items(items) => items.iter().for_each(|item| item.write(w, shape)),
            Repr::Wire { .. } => self.iter().for_each(|item| item.write(w, shape)),
        }
    }
}

impl<T> Default for List<'_, T> {
    fn default() -> Self {
        Self::of(&[])
    }
}

impl<'a, T: Field<'a> + Clone + fmt::Debug> fmt::Debug for List<'a, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a, T: Field<'a> + Clone + PartialEq> PartialEq for List<'a, T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}
