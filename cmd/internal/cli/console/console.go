// Package console provides what every CLI command needs: the standard streams, the daemon's client, docker's
// configuration file, and errors that carry an exit code.
package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"

	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
	"github.com/minictl/minictl/cmd/internal/cli/protocolguard"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// Console is the environment of one invocation. Its methods are not safe for concurrent use, unless they say so.
type Console struct {
	In  *streams.In
	Out *streams.Out
	Err *streams.Out
	// Daemon selects the daemon to connect to.
	Daemon dial.Options
	// Debug prints every request to the daemon on Err.
	Debug bool
	// Version is the CLI's version.
	Version string
	// Args is the command line without the program's name, for advice that repeats it.
	Args []string
	// APIVersion, if set, spares each new client the request for the daemon's version.
	APIVersion string
	// Guard refuses changes through the wrong daemon. It covers the nodes too, since a daemon reaches only its like.
	Guard *protocolguard.Guard

	target        *dial.Target              // of the daemon, once it has a client
	makingClient  *sync.Mutex               // guards clients, which the copies of a Console share
	clients       map[string]*client.Client // by node
	config        *configfile.ConfigFile
	broken        error           // why config could not be read
	warnedHelpers map[string]bool // missing credential helpers already reported
	lines         *bufio.Reader   // buffers In for Ask
	transfers     *transferLine   // see WithProgress
	lastRefusal   *refusalNote    // see noteRefusal
}

// New returns a Console on the given streams, and detects whether they are terminals.
func New(in io.ReadCloser, out, err io.Writer) *Console {
	c := &Console{
		In: streams.NewIn(in), Out: streams.NewOut(out), Err: streams.NewOut(err),
		clients: map[string]*client.Client{}, lastRefusal: new(refusalNote), Guard: new(protocolguard.Guard),
		transfers: new(transferLine), makingClient: new(sync.Mutex),
	}
	c.Daemon.Warn = func(text string) { c.Warn([]string{text}) }
	return c
}

// Host returns the daemon's address, such as tcp://10.0.0.1:2376, or "" if it cannot be resolved.
func (c *Console) Host() string {
	if c.target != nil {
		return c.target.Host()
	}

	t, err := c.Daemon.Resolve(c.Config())
	if err != nil {
		return ""
	}
	return t.Host()
}

// Cluster names the cluster that commands go to, for people.
func (c *Console) Cluster() string {
	switch name := c.Daemon.ContextName(c.Config()); {
	case name != dial.DefaultContext:
		return name + " (" + c.Host() + ")"
	case c.Host() == dial.DefaultHost:
		return "this host's cluster"
	}
	return c.Host()
}

// CheckTarget refuses a change if the user may mean another machine. Guard does so for the daemon's requests, so only the commands that
// also change a host by other means must call it.
func (c *Console) CheckTarget() error { return c.Daemon.CheckTarget(c.Config()) }

// Local reports whether commands go to this very machine's daemon, so that a path means the same file to both.
func (c *Console) Local() bool { return c.Daemon.Node == "" && strings.HasPrefix(c.Host(), "unix://") }

// Client returns the client of the daemon, or with --node that of the node's. It does not connect before the first request, so
// help works without a daemon.
func (c *Console) Client() (*client.Client, error) { return c.ClientOn(c.Daemon.Node) }

// ClientOn returns the client of a node's daemon, whatever --node says. "" stands for the daemon that the others are reached through.
// It is safe for concurrent use.
func (c *Console) ClientOn(node string) (*client.Client, error) {
	c.makingClient.Lock()
	defer c.makingClient.Unlock()
	return c.clientOn(node)
}

func (c *Console) clientOn(node string) (*client.Client, error) {
	if cl := c.clients[node]; cl != nil {
		return cl, nil
	}

	t, err := c.Daemon.Resolve(c.Config())
	if err != nil {
		return nil, err
	}

	if node != "" {
		daemon, err := c.clientOn("")
		if err != nil {
			return nil, err
		}
		t.Opts = dial.Through(daemon, node)
	}

	o := append(t.Opts, client.WithUserAgent("minictl/"+c.Version), client.WithAPIVersion(c.APIVersion), client.WithHTTPRequestHook(addHeaders),
		client.WithHTTPResponseHook(keepHeaders), client.WithHTTPResponseHook(c.noteRefusal))
	var cl *client.Client
	o = append(o, c.Guard.ClientOpts(func(ctx context.Context) (net.Conn, error) { return cl.Dialer()(ctx) })...)
	if c.Debug {
		o = append(o, client.WithHTTPRequestHook(func(r *http.Request) error {
			fmt.Fprintf(c.Err, "debug: %s %s\n", r.Method, r.URL.RequestURI())
			return nil
		}))
	}

	cl, err = client.New(o...)
	if err != nil {
		return nil, fmt.Errorf("host %q: %w", t.Host(), err)
	}

	if node == "" {
		c.target = &t
		c.Guard.TargetErr = c.CheckTarget()
	}
	c.clients[node] = cl
	return cl, nil
}

// WarnOfOtherProtocol prints a warning if the daemon, which has answered a request before, has another protocol.
func (c *Console) WarnOfOtherProtocol(ctx context.Context) {
	cl := c.clients[""]
	if cl == nil {
		return
	}
	if mismatch, ok := errors.AsType[*protocolguard.MismatchError](c.Guard.Check(ctx, cl.Dialer())); ok {
		fmt.Fprintln(c.Err, "WARNING: "+Printable(mismatch.Error()))
	}
}

// WithClient adapts do to cobra's RunE, passing it the daemon's client.
func (c *Console) WithClient(do func(ctx context.Context, cl *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := c.Client()
		if err != nil {
			return err
		}
		return do(cmd.Context(), cl, args)
	}
}

// headersKey is the context key for extra request headers.
type headersKey struct{}

// WithHeader returns a context whose requests carry an extra header, for data that docker's API has no field for.
func WithHeader(ctx context.Context, key, value string) context.Context {
	headers := http.Header{}
	earlier, _ := ctx.Value(headersKey{}).(http.Header)
	maps.Copy(headers, earlier)
	headers[key] = []string{value}
	return context.WithValue(ctx, headersKey{}, headers)
}

func addHeaders(r *http.Request) error {
	h, _ := r.Context().Value(headersKey{}).(http.Header)
	maps.Copy(r.Header, h)
	requester.AddHeaders(r)
	return nil
}

// Warn prints warnings to standard error.
func (c *Console) Warn(warnings []string) {
	for _, w := range warnings {
		if w != "" {
			fmt.Fprintln(c.Err, "WARNING: "+Printable(advice.OnHost(c.Daemon.Node, w)))
		}
	}
}

type responseKey struct{}

// KeepHeader returns a context whose requests store their response's header in into. The client's methods do not return it.
func KeepHeader(ctx context.Context, into *http.Header) context.Context {
	return context.WithValue(ctx, responseKey{}, into)
}

func keepHeaders(r *http.Response) {
	if into, ok := r.Request.Context().Value(responseKey{}).(*http.Header); ok {
		*into = r.Header
	}
}

// ExitError ends the program with Code, printing Err unless it is nil. Err is nil for a container's own exit code.
type ExitError struct {
	Code int
	Err  error
}

// Error returns the text of Err, or "" if it is nil.
func (e *ExitError) Error() string {
	if e.Err == nil {
		return ""
	}
	return e.Err.Error()
}

// Unwrap returns Err.
func (e *ExitError) Unwrap() error { return e.Err }

// Exit wraps err with an exit code. It returns nil if code is 0 and err is nil.
func Exit(code int, err error) error {
	if code == 0 && err == nil {
		return nil
	}
	return &ExitError{Code: code, Err: err}
}

// Explain returns the text of err, replacing connection errors with advice.
func (c *Console) Explain(err error) string { return c.explain(err, nil) }

// explain is Explain for one of several names that the command was given.
func (c *Console) explain(err error, others []string) string {
	if mismatch, ok := errors.AsType[*protocolguard.MismatchError](err); ok {
		return Printable(mismatch.Error())
	}
	if ambiguous, ok := errors.AsType[*dial.AmbiguousError](err); ok {
		return Printable(ambiguous.Error())
	}
	if node, ok := errors.AsType[*dial.NodeError](err); ok {
		return node.Error()
	}
	if noDaemon, ok := errors.AsType[*dial.ContextError](err); ok {
		return Printable(noDaemon.Error())
	}

	remoteText, remote := dial.RemoteError(err)
	if !remote && !unreachable(err) {
		return Printable(advice.OnHost(c.Daemon.Node, Plain(err.Error()))) + c.elsewhere(err, others)
	}

	host := c.Host()
	head := "cannot reach the minictl daemon at " + host + ": "
	if remote { // do not probe: ssh may prompt for a password
		if strings.Contains(remoteText, "not found") { // the remote shell's words
			remoteText += ": minictl has to be installed there"
		}
		return head + remoteText
	}

	switch cause := c.probe(); {
	case errors.Is(cause, os.ErrPermission):
		return head + dial.SocketDenied + ", or join the group minictl"
	case strings.HasPrefix(host, "tcp://") && cause != nil:
		return head + cause.Error()
	case strings.HasPrefix(host, "tcp://"):
		return head + err.Error()
	case runtime.GOOS != "linux":
		return head + "it runs only on Linux: name a host with -H ssh://USER@HOST"
	case host == dial.DefaultHost:
		return head + `is it running? start it with "minictl daemon", or name a host that runs it with -H ssh://USER@HOST`
	}
	return head + `is it running? start it with "minictl daemon"`
}

// Plain drops the gRPC status that docker's API has in front of many errors about services. It says nothing to a person.
func Plain(text string) string {
	return regexp.MustCompile(`rpc error: code = \w+ desc = `).ReplaceAllString(text, "")
}

// cutOff reports whether a request has not reached the daemon, or its answer not the client.
func cutOff(err error) bool {
	_, remote := dial.RemoteError(err)
	return remote || unreachable(err) || dial.Lost(err)
}

// unreachable reports whether err is a connection failure, from moby's client or from a direct dial.
func unreachable(err error) bool {
	var op *net.OpError
	return client.IsErrConnectionFailed(err) || errors.As(err, &op) && op.Op == "dial"
}
