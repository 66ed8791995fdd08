// Package remedy marks errors whose message already tells the operator what to do. A node adds
// general advice to other errors about damaged data, and that advice could contradict a specific remedy.
package remedy

import "errors"

// includedError has the message of the error that it wraps.
type includedError struct{ error }

func (e includedError) Unwrap() error { return e.error }

// Included marks an error whose message includes its remedy. err must not be nil.
func Included(err error) error { return includedError{err} }

// IsIncluded reports whether err is or wraps a result of [Included].
func IsIncluded(err error) bool { return errors.As(err, new(includedError)) }
