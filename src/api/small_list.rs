//! A list that holds one element without allocating: most requests name one topic and one partition.
//!
//! `smallvec` is invariant in its element's lifetime, which messages that borrow from their frame cannot be.

use std::ops::{Deref, DerefMut};
use std::{fmt, iter, mem, option, slice, vec};

#[derive(Clone, Eq)]
pub(crate) enum SmallList<T> {
    One(T),
    /// Any number of elements.
    Heap(Vec<T>),
}

impl<T> SmallList<T> {
    #[inline]
    pub(crate) fn push(&mut self, element: T) {
        match self {
            Self::Heap(elements) if elements.is_empty() => *self = Self::One(element),
            Self::Heap(elements) => elements.push(element),
            Self::One(_) => *self = mem::take(self).into_iter().chain([element]).collect(),
        }
    }
}

impl<T> Default for SmallList<T> {
    fn default() -> Self {
        Self::Heap(Vec::new())
    }
}

impl<T> Deref for SmallList<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match self {
            Self::One(only) => slice::from_ref(only),
            Self::Heap(elements) => elements,
        }
    }
}

impl<T> DerefMut for SmallList<T> {
    fn deref_mut(&mut self) -> &mut [T] {
        match self {
            Self::One(only) => slice::from_mut(only),
            Self::Heap(elements) => elements,
        }
    }
}

impl<T> From<Vec<T>> for SmallList<T> {
    fn from(elements: Vec<T>) -> Self {
        Self::Heap(elements)
    }
}

impl<T> FromIterator<T> for SmallList<T> {
    #[inline]
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut elements = elements.into_iter();
        let Some(first) = elements.next() else {
            return Self::default();
        };
        match elements.next() {
            None => Self::One(first),
            Some(second) => Self::Heap([first, second].into_iter().chain(elements).collect()),
        }
    }
}

impl<T> IntoIterator for SmallList<T> {
    type Item = T;
    type IntoIter = iter::Chain<option::IntoIter<T>, vec::IntoIter<T>>;

    fn into_iter(self) -> Self::IntoIter {
        match self {
            Self::One(only) => Some(only).into_iter().chain(Vec::new()),
            Self::Heap(elements) => None.into_iter().chain(elements),
        }
    }
}

impl<'a, T> IntoIterator for &'a SmallList<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: PartialEq> PartialEq for SmallList<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: fmt::Debug> fmt::Debug for SmallList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
