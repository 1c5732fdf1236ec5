package router

import (
	"io"
	"mime"
	"net/http"
	"net/url"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// Request is an HTTP request with its parsed path, API version and query.
type Request struct {
	*http.Request
	// Name is the value of the wildcard in the route's pattern: the name or ID of an object.
	Name    string
	Version compat.Version
	Query   url.Values
	// ExplainError returns ErrorText, followed by any advice that the daemon has for the error.
	ExplainError func(error) string
}

// BoolParam parses a boolean parameter as docker does. An absent parameter is false.
func (r *Request) BoolParam(key string) bool { return input.IsTrue(r.Query.Get(key)) }

// IntParam parses an integer parameter. It returns nil if the parameter is absent.
func (r *Request) IntParam(key string) (*int, error) {
	text := r.Query.Get(key)
	if text == "" {
		return nil, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return nil, apierror.Invalid("invalid value %s for %q: must be a whole number", input.Quote(text), key)
	}
	return &n, nil
}

// Filters parses the filters parameter.
func (r *Request) Filters() (api.Filters, error) {
	var set api.Filters
	err := api.DecodeQuery(r.Query, endpoint.FiltersQuery(&set))
	return set, err
}

// ObjectVersion parses the version that an update is based on.
func (r *Request) ObjectVersion(noun string) (uint64, error) {
	v, err := strconv.ParseUint(r.Query.Get("version"), 10, 64)
	if err != nil {
		return 0, apierror.Invalid("invalid %s version '%s': %v", noun, input.Clip(r.Query.Get("version")), err)
	}
	return v, nil
}

// DecodeJSON decodes a JSON body into v. An absent body leaves v alone, as docker does.
func (r *Request) DecodeJSON(w http.ResponseWriter, v any) error {
	return r.decodeJSON(w, v, input.MaxJSON)
}

func (r *Request) decodeJSON(w http.ResponseWriter, v any, maxBytes int64) error {
	if err := r.RequireJSON(); err != nil {
		return err
	}
	if !r.hasBody() {
		return nil
	}
	return input.Decode(http.MaxBytesReader(w, r.Body, maxBytes), v)
}

// RequireJSON requires the JSON content type. A browser can be tricked into posting a form to a loopback port, but not
// into sending this type.
func (r *Request) RequireJSON() error {
	contentType := r.Header.Get("Content-Type")
	if contentType == "" && !r.hasBody() {
		return nil
	}
	mediaType, _, err := mime.ParseMediaType(contentType)
	if err != nil {
		return apierror.Invalid("malformed Content-Type header (%s): %v", input.Clip(contentType), err)
	}
	if mediaType != "application/json" {
		return apierror.Invalid("unsupported Content-Type header (%s): must be 'application/json'", input.Clip(contentType))
	}
	return nil
}

func (r *Request) hasBody() bool {
	return r.Body != nil && r.Body != http.NoBody && r.ContentLength != 0
}

// DiscardBody discards the JSON body that some clients send with attach, so that it does not reach stdin. A chunked body
// is left alone, because it may last as long as the connection.
func (r *Request) DiscardBody() {
	if r.ContentLength > 0 {
		_, _ = io.Copy(io.Discard, io.LimitReader(r.Body, input.MaxJSON))
	}
}
