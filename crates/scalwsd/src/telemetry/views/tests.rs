//! Tests the limits of the views.
