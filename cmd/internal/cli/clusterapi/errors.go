package clusterapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs/pkg/errhttp"
	"github.com/moby/moby/api/types/common"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// responseError converts an error response, with docker's wording, the errdefs class of its status, and the hosts that it names.
func responseError(resp *http.Response) error {
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	var e common.ErrorResponse
	if json.Unmarshal(b, &e) != nil || e.Message == "" {
		e.Message = strings.TrimSpace(string(b))
	}
	if e.Message == "" {
		e.Message = resp.Status
	}
	err := &daemonError{text: "Error response from daemon: " + e.Message, class: errhttp.ToNative(resp.StatusCode)}
	return apierror.With(err, apierror.Detail{Hosts: resp.Header.Values(api.ElsewhereHeader)})
}

// daemonError has a text and an errdefs class, like the errors of moby's client.
type daemonError struct {
	text  string
	class error
}

func (e *daemonError) Error() string { return e.text }

// Unwrap returns the errdefs class.
func (e *daemonError) Unwrap() error { return e.class }

// Answered reports whether err is the daemon's own answer, and not a failure to get one.
func Answered(err error) bool { return errors.As(err, new(*daemonError)) }

// unwrapURL drops `Get "http://…/cluster/status":` from a failed request's text.
func unwrapURL(err error) error {
	var u *url.Error
	if errors.As(err, &u) {
		return u.Err
	}
	return err
}
