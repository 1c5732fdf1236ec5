package worker

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"net/netip"
	"sync"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// Host is the set of operations that the daemon performs for the worker, its child process that runs BuildKit.
type Host interface {
	// BaseImage returns the manifest of one of the host's images. Its digest is empty if there is no such image.
	BaseImage(ctx context.Context, ref string) (ocispec.Descriptor, error)
	// PullBase fetches an image as for a container. auth may be nil. unchecked is the registry's error if another host's copy has
	// stood in, which may be out of date.
	PullBase(ctx context.Context, ref string, auth *image.Auth, p image.Progress) (unchecked string, err error)
	// IsCachedBase reports whether the host has a tag only as a copy of the registry's, which no user has asked to keep.
	IsCachedBase(ctx context.Context, ref string) bool
	// RefreshBase fetches a tag again if it has moved in its registry. auth may be nil.
	RefreshBase(ctx context.Context, ref string, auth *image.Auth, p image.Progress) error
	// UnpackBuilt unpacks the plain archive of a new layer, which lies on the layers below. The layer stays until release is called.
	UnpackBuilt(ctx context.Context, below []digest.Digest, archive io.Reader) (release func(), err error)
	// KeepBuilt makes a manifest in the given containerd namespace one of the host's images.
	KeepBuilt(ctx context.Context, namespace string, manifest ocispec.Descriptor, names []string) error
	// BuildSandbox creates the network namespace of one RUN step.
	BuildSandbox(ctx context.Context) (sb Sandbox, remove func(), err error)
	// BuildSettings returns the daemon's current settings.
	BuildSettings() Settings
}

// Sandbox is a network namespace on the default bridge.
type Sandbox struct {
	Path       string // without symbolic links
	ResolvConf []byte
}

// Settings are the daemon settings that a reload may change while the worker runs.
type Settings struct {
	Registries  image.Registries
	HostGateway netip.Addr // what host-gateway means in --add-host
}

// A call is one connection with one request. Replies with Progress may precede the last one. The worker cancels a call, or
// gives a sandbox or a layer back, by closing its side; the kernel does that for a worker that is killed.
type (
	request struct {
		Method   string
		Ref      string
		Auth     *image.Auth
		Manifest ocispec.Descriptor
		Names    []string
		Below    []digest.Digest // see Host.UnpackBuilt. The archive follows the request's line, in HTTP's chunks
	}

	reply struct {
		Progress  *layerStatus
		Err       string
		Manifest  ocispec.Descriptor
		IsCached  bool   // see Host.IsCachedBase
		Unchecked string // see Host.PullBase
		Sandbox   Sandbox
		Settings  Settings
	}

	layerStatus struct {
		Status, ID     string
		Current, Total int64
	}
)

// The methods of a request.
const (
	callImage    = "image"
	callPull     = "pull"
	callRefresh  = "refresh"
	callUnpack   = "unpack"
	callKeep     = "keep"
	callSandbox  = "sandbox"
	callSettings = "settings"
)

// ServeHost answers a worker's calls until l is closed. It returns once all have ended and their sandboxes are removed.
func ServeHost(ctx context.Context, l net.Listener, h Host) {
	var calls sync.WaitGroup
	defer calls.Wait()

	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		calls.Go(func() { answer(ctx, conn, h) })
	}
}

// answer serves one call. If the call creates a sandbox or a layer, answer gives that up when the call ends.
func answer(ctx context.Context, conn net.Conn, h Host) {
	defer conn.Close()

	var req request
	in := bufio.NewReader(conn)
	if line, err := in.ReadBytes('\n'); err != nil || json.Unmarshal(line, &req) != nil {
		return
	}

	// The worker sends nothing after the request and its archive, so this read ends when the worker closes its side.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cancelOnClose := func() {
		_, _ = io.Copy(io.Discard, conn)
		cancel()
	}
	if req.Method != callUnpack {
		go cancelOnClose()
	}

	var (
		out    = &replies{to: json.NewEncoder(conn)}
		res    reply
		err    error
		remove func()
	)

	switch req.Method {
	case callImage:
		res.Manifest, err = h.BaseImage(ctx, req.Ref)
		res.IsCached = h.IsCachedBase(ctx, req.Ref)
	case callRefresh:
		err = h.RefreshBase(ctx, req.Ref, req.Auth, out)
	case callPull:
		res.Unchecked, err = h.PullBase(ctx, req.Ref, req.Auth, out)
	case callUnpack:
		remove, err = h.UnpackBuilt(ctx, req.Below, httputil.NewChunkedReader(in))
		go cancelOnClose()
	case callKeep:
		err = h.KeepBuilt(ctx, Namespace, req.Manifest, req.Names)
	case callSandbox:
		res.Sandbox, remove, err = h.BuildSandbox(ctx)
	case callSettings:
		res.Settings = h.BuildSettings()
	}
	if err != nil {
		out.send(reply{Err: err.Error()})
		return
	}

	out.send(res)
	if remove != nil {
		<-ctx.Done()
		remove()
	}
}

// replies writes the replies of one call. It ignores errors: the end of the connection cancels the call anyway.
type replies struct {
	mu sync.Mutex
	to *json.Encoder
}

func (r *replies) send(res reply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.to.Encode(res)
}

// Status implements image.Progress.
func (r *replies) Status(status, id string, current, total int64) {
	r.send(reply{Progress: &layerStatus{status, id, current, total}})
}

// Stream implements image.Progress. Pulls have no plain text.
func (r *replies) Stream(string) {}

// daemon is the socket at which the worker reaches its Host.
type daemon string

// call returns the last reply to req. progress may be nil.
func (d daemon) call(ctx context.Context, req request, progress func(layerStatus)) (reply, error) {
	res, end, err := d.hold(ctx, req, progress)
	if err == nil {
		end()
	}
	return res, err
}

// hold is like call, but leaves the connection open, so that the daemon keeps the call's sandbox. end closes the
// connection, and returns after the daemon has removed the sandbox.
func (d daemon) hold(ctx context.Context, req request, progress func(layerStatus)) (_ reply, end func(), err error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: string(d)})
	if err != nil {
		return reply{}, nil, fmt.Errorf("reach the daemon: %w", err)
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	res, err := exchange(conn, req, progress)
	if !stop() { // ctx has ended, which closes the connection
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = conn.Close()
		return res, nil, err
	}

	return res, func() {
		_ = conn.CloseWrite()
		_, _ = io.Copy(io.Discard, conn)
		_ = conn.Close()
	}, nil
}

// unpack has the daemon unpack a layer's archive, and keep the layer until ctx ends. Close waits for the unpacking. No error is
// reported, because callKeep unpacks whatever is missing from the blobs, and says why that fails.
func (d daemon) unpack(ctx context.Context, below []digest.Digest) io.WriteCloser {
	conn, err := net.Dial("unix", string(d))
	if err != nil {
		return &upload{}
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	_ = json.NewEncoder(conn).Encode(request{Method: callUnpack, Below: below})
	chunks := httputil.NewChunkedWriter(conn)
	return &upload{conn: conn, chunks: chunks, buffer: bufio.NewWriterSize(chunks, uploadBuffer)}
}

const uploadBuffer = 128 << 10

// upload writes the archive of a callUnpack. Its zero value discards the archive.
type upload struct {
	conn   net.Conn
	chunks io.WriteCloser
	buffer *bufio.Writer
}

// Write implements io.Writer.
func (u *upload) Write(p []byte) (int, error) {
	if u.conn != nil {
		_, _ = u.buffer.Write(p)
	}
	return len(p), nil
}

// Close implements io.Closer.
func (u *upload) Close() error {
	if u.conn != nil && u.buffer.Flush() == nil && u.chunks.Close() == nil {
		_ = json.NewDecoder(u.conn).Decode(new(reply))
	}
	return nil
}

// exchange sends req, passes progress replies to progress, and returns the final reply.
func exchange(conn net.Conn, req request, progress func(layerStatus)) (reply, error) {
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return reply{}, fmt.Errorf("ask the daemon: %w", err)
	}

	for in := json.NewDecoder(conn); ; {
		var res reply
		switch err := in.Decode(&res); {
		case err != nil:
			return res, fmt.Errorf("read the daemon's answer: %w", err)
		case res.Err != "":
			return res, errors.New(res.Err)
		case res.Progress == nil:
			return res, nil
		case progress != nil:
			progress(*res.Progress)
		}
	}
}
