package server

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/build"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
	"github.com/minictl/minictl/runtime/image"
)

// BuilderBackend is a BuildKit that clients can speak to themselves.
type BuilderBackend interface {
	// Dial connects to its gRPC API.
	Dial(ctx context.Context) (net.Conn, error)
	// Session opens the connection over which it calls a client, which header describes.
	Session(ctx context.Context, header map[string][]string) (io.ReadWriteCloser, error)
	Cache(ctx context.Context) ([]build.CacheRecord, error)
	Prune(ctx context.Context, o image.CachePrune) (build.CachePruneReport, error)
}

// noBuilder is the refusal of what needs a BuilderBackend.
const noBuilder = "this daemon builds on the BuildKit that --buildkit names, and serves only docker's classic builder; " +
	"build with \"minictl build\" or \"DOCKER_BUILDKIT=0 docker build\""

// builderVersion tells clients whether to use buildx.
func (s *server) builderVersion() build.BuilderVersion {
	if s.Builder == nil {
		return build.BuilderV1
	}
	return build.BuilderBuildKit
}

func (s *server) builderAPI(w http.ResponseWriter, c *call) error {
	return s.tunnel(w, c, func(ctx context.Context) (io.ReadWriteCloser, error) { return s.Builder.Dial(ctx) })
}

func (s *server) builderSession(w http.ResponseWriter, c *call) error {
	header := map[string][]string{}
	for key, values := range c.Header {
		if strings.HasPrefix(key, "X-Docker-Expose-Session-") {
			header[key] = values
		}
	}
	return s.tunnel(w, c, func(ctx context.Context) (io.ReadWriteCloser, error) { return s.Builder.Session(ctx, header) })
}

// tunnel joins the client's connection to the builder's, until either ends.
func (s *server) tunnel(w http.ResponseWriter, c *call, open func(context.Context) (io.ReadWriteCloser, error)) error {
	if s.Builder == nil {
		return apierror.Unsupported("%s", noBuilder)
	}
	if c.Header.Get("Upgrade") != streaming.ProtocolHTTP2 {
		return apierror.Invalid("this route needs the header Upgrade: %s", streaming.ProtocolHTTP2)
	}

	_, _ = io.Copy(io.Discard, c.Body) // dockerode sends an empty chunked one, whose end is no HTTP/2

	ctx, cancel := c.streaming()
	defer cancel()

	builder, err := open(ctx)
	if err != nil {
		w.Header().Set(api.HeaderBuilderError, s.message(err))
		return err
	}
	defer builder.Close()

	client, err := streaming.Hijack(w, c.Request, "application/octet-stream")
	if err != nil {
		return err
	}

	var copies sync.WaitGroup
	copies.Go(func() { _, _ = io.Copy(builder, client.In); cancel() })
	copies.Go(func() { _, _ = io.Copy(client.Conn, builder); cancel() })

	<-ctx.Done()
	_, _ = client.Close(), builder.Close()
	copies.Wait()
	return nil
}

// buildCache lists the cache. A builder that fails must not hide what else fills the disk, so its error is only noted.
func (s *server) buildCache(w http.ResponseWriter, c *call) []build.CacheRecord {
	if s.Builder == nil {
		return []build.CacheRecord{}
	}

	records, err := s.Builder.Cache(c.Context())
	if err != nil && c.Context().Err() == nil {
		s.Log.Warn("the build cache is left out of the disk usage", "err", err)
		w.Header().Set(api.HeaderBuilderError, s.message(err))
	}
	return orEmpty(records)
}

// buildPrune frees nothing on an external BuildKit, but does not fail: docker system prune calls it.
func (s *server) buildPrune(w http.ResponseWriter, c *call) error {
	o, matches, err := pruneOptions(c)
	if err != nil {
		return err
	}

	var report build.CachePruneReport
	if s.Builder != nil && matches {
		ctx, cancel := c.detached()
		defer cancel()
		if report, err = s.Builder.Prune(ctx, o); err != nil {
			return err
		}
	}

	report.CachesDeleted = orEmpty(report.CachesDeleted)
	return writeJSON(w, http.StatusOK, report)
}

// pruneOptions also reports whether any record can match. None has a label, which docker system prune may ask for.
func pruneOptions(c *call) (o image.CachePrune, matches bool, err error) {
	o.All = c.flag("all")
	for key, size := range map[string]*int64{
		"keep-storage": &o.Reserved, "reserved-space": &o.Reserved, "max-used-space": &o.MaxUsed, "min-free-space": &o.MinFree,
	} {
		if text := c.text(key); text != "" {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < 0 {
				return o, false, apierror.Invalid("invalid value %s for %q: must be a number of bytes", input.Quote(text), key)
			}
			*size = max(*size, n)
		}
	}

	f, err := c.filters()
	if err != nil {
		return o, false, err
	}

	for key, values := range f {
		for value := range values {
			if err := addCacheFilter(&o, key, value); err != nil {
				return o, false, err
			}
		}
	}
	return o, len(f["label"]) == 0, nil
}

func addCacheFilter(o *image.CachePrune, key, value string) error {
	switch key {
	case "label", "label!":
	case "until", "unused-for":
		t, err := filters.Until(value)
		o.Unused = max(o.Unused, time.Since(t))
		return err
	case "id":
		o.Filters = append(o.Filters, "id~="+strconv.Quote("^"+regexp.QuoteMeta(value)))
	case "type", "description", "parents":
		o.Filters = append(o.Filters, key+"=="+strconv.Quote(value))
	case "inuse", "shared", "private": // BuildKit asks only whether a record has these
		if is, err := strconv.ParseBool(cmp.Or(value, "true")); err != nil || !is {
			return apierror.Invalid("invalid filter %s: it takes only the value true", input.Quote(key+"="+value))
		}
		o.Filters = append(o.Filters, key)
	default:
		return apierror.Invalid("invalid filter %s: there are until, id, type, description, parents, inuse, shared and private", input.Quote(key))
	}
	return nil
}
