// Package buildkit builds images: with the BuildKit that is linked in, which runs as a child process while it is needed, or on
// an external one.
package buildkit

import (
	"context"
	"io"

	controlapi "github.com/moby/buildkit/api/services/control"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	gateway "github.com/moby/buildkit/frontend/gateway/client"
	"github.com/moby/buildkit/identity"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/upload/uploadprovider"
	"github.com/moby/buildkit/util/progress/progressui"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/contexts"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// solveOptions translates a request to docker's /build. The caller adds the export.
func solveOptions(o image.Build, tar io.Reader) client.SolveOpt {
	opt := client.SolveOpt{
		Frontend:            frontend.Name,
		FrontendAttrs:       frontend.Attrs(o),
		AllowedEntitlements: frontend.Entitlements(o),
		CacheExports:        frontend.InlineCache(o),
		Session:             []session.Attachable{frontend.Credentials(func(host string) (image.Auth, error) { return o.Auth[host], nil })},
	}

	if o.Remote == "" && !o.ContextInSession {
		up := uploadprovider.New()
		opt.FrontendAttrs["context"] = up.Add(io.NopCloser(tar))
		opt.Session = append(opt.Session, up)
	}
	return opt
}

// solve runs a build, relays its progress, and returns the image's ID. If own is set, that function runs in this
// process instead of the frontend that opt names.
func solve(ctx context.Context, c *client.Client, opt client.SolveOpt, own gateway.BuildFunc, o image.Build, p image.Progress) (string, error) {
	display, err := progressui.NewDisplay(streamWriter{p}, progressui.PlainMode)
	if err != nil {
		return "", err
	}

	// The goroutine reads until the channel is closed, even if ctx is cancelled: Solve sends until it returns.
	var g errgroup.Group
	steps := make(chan *client.SolveStatus)
	g.Go(func() error {
		if o.Trace == nil {
			_, err := display.UpdateFrom(context.WithoutCancel(ctx), steps)
			return err
		}
		for s := range steps {
			trace(o, s.Marshal()...)
		}
		return nil
	})

	var res *client.SolveResponse
	if own != nil {
		res, err = c.Build(ctx, opt, "", own, steps)
	} else {
		res, err = c.Solve(ctx, nil, opt, steps)
	}
	_ = g.Wait() // a failure to display the progress does not fail the build
	if err != nil {
		return "", err
	}
	return res.ExporterResponse[exptypes.ExporterImageConfigDigestKey], nil
}

// solveInSession is solve for a client that has opened its own session. It calls the control API directly, because
// BuildKit's Go client cannot use another client's session.
func solveInSession(ctx context.Context, c *client.Client, opt client.SolveOpt, o image.Build) (id string, err error) {
	req := &controlapi.SolveRequest{
		Ref:           identity.NewID(),
		Session:       o.Session,
		Frontend:      opt.Frontend,
		FrontendAttrs: opt.FrontendAttrs,
		Entitlements:  opt.AllowedEntitlements,
		Exporters:     []*controlapi.Exporter{{Type: opt.Exports[0].Type, Attrs: opt.Exports[0].Attrs}},
		Cache:         &controlapi.CacheOptions{},
	}
	for _, e := range opt.CacheExports {
		req.Cache.Exports = append(req.Cache.Exports, &controlapi.CacheOptionsEntry{Type: e.Type})
	}

	// The stream ends with the build, or after some seconds if that never began.
	steps, err := c.ControlClient().Status(ctx, &controlapi.StatusRequest{Ref: req.Ref})
	if err != nil {
		return "", err
	}

	var g errgroup.Group
	g.Go(func() error {
		res, err := c.ControlClient().Solve(ctx, req)
		id = res.GetExporterResponse()[exptypes.ExporterImageConfigDigestKey]
		return err
	})

	for s, err := steps.Recv(); err == nil; s, err = steps.Recv() {
		trace(o, s)
	}
	err = g.Wait()
	return id, err
}

// solveUploadInSession is for a client that uploads its context but keeps its logins in a session, as dockerode does. A
// build has only one session, so an outer build reads the upload and stays open during the real build. This works
// because concurrent builds share their steps.
func solveUploadInSession(ctx context.Context, c *client.Client, opt client.SolveOpt, o image.Build) (id string, err error) {
	// Prepare makes BuildKit read and unpack the upload before this function is called.
	hold := contexts.Prepare(func(ctx context.Context, _ gateway.Client) (_ *gateway.Result, err error) {
		id, err = solveInSession(ctx, c, opt, o)
		return gateway.NewResult(), err
	})

	_, err = c.Build(ctx, client.SolveOpt{FrontendAttrs: opt.FrontendAttrs, Session: opt.Session}, "", hold, nil)
	return id, err
}

// trace sends progress messages to the client as protobuf. o.Trace must be set.
func trace(o image.Build, steps ...*controlapi.StatusResponse) {
	for _, s := range steps {
		if message, err := s.MarshalVT(); err == nil {
			o.Trace(message)
		}
	}
}

// streamWriter forwards the display's output as progress.
type streamWriter struct{ p image.Progress }

// Write implements io.Writer.
func (w streamWriter) Write(b []byte) (int, error) {
	w.p.Stream(string(b))
	return len(b), nil
}
