//! Looks up, by type, the component on which a task from another core must run.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::rc::{Rc, Weak};

use rustc_hash::FxHashMap;

/// One core's components, by type. The references are weak because every component holds the registry.
#[derive(Default)]
pub struct ComponentRegistry(RefCell<FxHashMap<TypeId, Weak<dyn Any>>>);

impl ComponentRegistry {
    pub(in crate::node) fn insert<C: 'static>(&self, component: &Rc<C>) {
        let component: Weak<C> = Rc::downgrade(component);
        let previous = self.0.borrow_mut().insert(TypeId::of::<C>(), component);
        assert!(previous.is_none(), "a core has one component of each type");
    }

    pub(in crate::node) fn get<C: 'static>(&self) -> Rc<C> {
        let component = self.0.borrow().get(&TypeId::of::<C>()).and_then(Weak::upgrade);
        component.and_then(|any| any.downcast().ok()).expect("the target core has the component")
    }
}
