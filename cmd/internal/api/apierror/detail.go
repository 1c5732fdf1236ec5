package apierror

import "errors"

// Code tells programs what a message means. The message's text is for people, and may change.
type Code string

// Detail is what programs may know of an error, besides its class.
type Detail struct {
	Code    Code
	Missing string   // the container that this host does not have
	Hosts   []string // the other hosts that have the container
}

type detailed struct {
	error
	Detail
}

func (e *detailed) Unwrap() error { return e.error }

// With adds a detail to an error.
func With(err error, d Detail) error { return &detailed{err, d} }

// DetailOf returns an error's detail, or the zero value.
func DetailOf(err error) Detail {
	if e, ok := errors.AsType[*detailed](err); ok {
		return e.Detail
	}
	return Detail{}
}

// NoSuchContainer returns docker's error for a container that does not exist.
func NoSuchContainer(ref string) error {
	return With(NotFound("No such container: %s", ref), Detail{Missing: ref})
}
