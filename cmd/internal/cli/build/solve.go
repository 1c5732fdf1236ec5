package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"

	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	"github.com/moby/buildkit/solver/errdefs"
	"github.com/moby/buildkit/util/progress/progressui"
	"github.com/moby/moby/client"
	"google.golang.org/grpc"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/protocolguard"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// writeBuffer lets a context go to the daemon in few system calls.
const writeBuffer = 256 << 10

// build returns the ID of the image, or "" if the result went elsewhere.
func (o *options) build(ctx context.Context, cl *client.Client, c *console.Console, where string) (id string, err error) {
	// No ping goes first, which would cost a round trip. Opening the connection changes nothing, so the protocol is checked afterwards.
	var header http.Header
	conn, err := cl.DialHijack(protocolguard.Unchecked(console.KeepHeader(ctx, &header)), "/grpc", "h2c", nil)
	if err == nil {
		defer conn.Close()
	}
	if err := c.Guard.Check(ctx, cl.Dialer()); err != nil {
		return "", err
	}
	if why := header.Get(api.HeaderBuilderError); why != "" {
		return "", errors.New(why)
	}
	if err != nil { // a daemon with --buildkit, or none
		return o.buildClassic(ctx, cl, c, where)
	}

	builder, err := buildkit.New(ctx, "", clientOptions(cl, conn)...)
	if err != nil {
		return "", err
	}
	defer builder.Close()

	opt, done, err := o.solveOptions(ctx, builder, c, where)
	defer done()
	if err != nil {
		return "", err
	}

	var files results
	defer files.discard()
	if opt.Exports, err = o.exports(&files); err != nil {
		return "", err
	}

	if id, err = o.solve(ctx, builder, c, opt); err != nil {
		return "", err
	}
	return id, files.commit()
}

// clientOptions are those of a BuildKit client whose API is at conn.
func clientOptions(cl *client.Client, conn net.Conn) []buildkit.ClientOpt {
	opts := []buildkit.ClientOpt{buildkit.WithContextDialer(once(conn)), buildkit.WithGRPCDialOption(grpc.WithWriteBufferSize(writeBuffer))}

	// The session carries the context. In a connection of its own it takes less processor time than in a stream of the API, but
	// a further round trip.
	if strings.HasPrefix(cl.DaemonHost(), "unix://") {
		opts = append(opts, buildkit.WithSessionDialer(func(ctx context.Context, proto string, header map[string][]string) (net.Conn, error) {
			return cl.DialHijack(protocolguard.Unchecked(ctx), "/session", proto, header)
		}))
	}
	return opts
}

// once returns a dialer that yields conn, and then fails: a build does not survive its connection.
func once(conn net.Conn) func(context.Context, string) (net.Conn, error) {
	first := make(chan net.Conn, 1)
	first <- conn
	close(first)

	return func(context.Context, string) (net.Conn, error) {
		if conn, ok := <-first; ok {
			return conn, nil
		}
		return nil, errors.New("the connection to the daemon was lost")
	}
}

// solve runs the build and shows it.
func (o *options) solve(ctx context.Context, builder *buildkit.Client, c *console.Console, opt buildkit.SolveOpt) (id string, err error) {
	steps, awaitDisplay, err := o.startDisplay(ctx, c)
	if err != nil {
		return "", err
	}

	res, err := builder.Solve(ctx, nil, opt, steps)
	warnings := awaitDisplay()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		for _, lines := range errdefs.Sources(err) {
			_ = lines.Print(c.Err)
		}
		return "", frontend.Error(err)
	}

	if !o.load {
		return "", nil
	}

	id = res.ExporterResponse[exptypes.ExporterImageConfigDigestKey]
	if o.quiet {
		fmt.Fprintln(c.Out, id)
	}
	if o.talks() {
		o.summarize(o.screen(c), id, warnings)
	}
	return id, nil
}

// startDisplay shows the steps that it is sent. await returns the builder's warnings, once steps is closed and all is shown.
func (o *options) startDisplay(
	ctx context.Context, c *console.Console,
) (steps chan *buildkit.SolveStatus, await func() []buildkit.VertexWarning, err error) {
	if o.shared != nil {
		steps, await = o.shared.forward()
		return steps, await, nil
	}

	var screen io.Writer = o.screen(c)
	if f, ok := o.screen(c).File(); ok {
		screen = f // BuildKit recognizes only a file as a terminal
	}

	mode := o.displayMode()
	display, err := progressui.NewDisplay(screen, mode)
	if err != nil {
		return nil, nil, fmt.Errorf("--progress %s: %w", mode, err)
	}

	steps = make(chan *buildkit.SolveStatus)
	shown := make(chan []buildkit.VertexWarning, 1)
	go func() {
		warnings, _ := display.UpdateFrom(context.WithoutCancel(ctx), steps) // Solve sends until it returns
		shown <- warnings
	}()
	return steps, func() []buildkit.VertexWarning { return <-shown }, nil
}

func (o *options) displayMode() progressui.DisplayMode {
	switch {
	case o.quiet, o.progress == "none":
		return progressui.QuietMode
	case o.progress == "auto":
		return progressui.DisplayMode(cmp.Or(os.Getenv("BUILDKIT_PROGRESS"), o.progress))
	}
	return progressui.DisplayMode(o.progress)
}

// summarize prints the warnings about the Dockerfile, and the last lines of docker's classic builder, which scripts read.
func (o *options) summarize(out io.Writer, id string, warnings []buildkit.VertexWarning) {
	for _, w := range warnings {
		fmt.Fprintln(out, "WARNING:", strings.TrimSpace(string(w.Short)))
	}

	fmt.Fprintln(out, "Successfully built", image.ShortID(id))
	for _, name := range o.names() {
		if !image.IsPending(name) {
			fmt.Fprintln(out, "Successfully tagged", image.Familiar(name))
		}
	}
}
