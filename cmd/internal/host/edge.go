package host

import "context"

// Edge is edge/supervisor, which runs the host's proxy for routes.
type Edge interface {
	Restore(ctx context.Context)
	Restored()
	MembersChanged()
	RecordsChanged(ctx context.Context, networks []string) error
	Suspend(ctx context.Context) (resume func(), err error)
	Warnings() []string
}

// noEdge is that of a host without a proxy: a witness, or one that is restored only to be halted.
type noEdge struct{}

func (noEdge) Restore(context.Context)                        {}
func (noEdge) Restored()                                      {}
func (noEdge) MembersChanged()                                {}
func (noEdge) RecordsChanged(context.Context, []string) error { return nil }
func (noEdge) Suspend(context.Context) (func(), error)        { return func() {}, nil }
func (noEdge) Warnings() []string                             { return nil }
