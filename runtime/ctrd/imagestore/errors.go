package imagestore

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
)

// isAuthError reports whether a registry rejected the caller's identity or permissions.
func isAuthError(err error) bool {
	status := statusOf(err)
	return errors.Is(err, docker.ErrInvalidAuthorization) || errdefs.IsUnauthorized(err) ||
		status == http.StatusUnauthorized || status == http.StatusForbidden
}

// statusOf returns the HTTP status of a registry error, or 0.
func statusOf(err error) int {
	var status remoteerrors.ErrUnexpectedStatus
	errors.As(err, &status)
	return status.StatusCode
}

// registryMessage returns the reason that a registry or its token server sent, if any, in docker's form: "denied: your
// quota is used up". custom reports whether it differs from the error code's standard message.
func registryMessage(err error) (text string, custom bool) {
	var status remoteerrors.ErrUnexpectedStatus
	var body struct {
		Errors  []struct{ Code, Message string }
		Details string // Docker Hub's token server
	}
	if !errors.As(err, &status) || json.Unmarshal(status.Body, &body) != nil {
		return "", false
	}

	var all []string
	for _, e := range body.Errors {
		if e.Message != "" {
			all = append(all, strings.ToLower(strings.ReplaceAll(e.Code, "_", " "))+": "+e.Message)
			custom = custom || e.Message != docker.ParseErrorCode(e.Code).Message()
		}
	}
	if len(all) == 0 && body.Details != "" {
		all, custom = []string{body.Details}, true
	}

	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) { // it is shown on terminals
			return ' '
		}
		return r
	}, strings.Join(all, "; "))
	return text, custom
}

// quoted wraps an error and replaces its text with the registry's message.
type quoted struct {
	message string
	error
}

// Error implements error.
func (q quoted) Error() string { return q.message }

// Unwrap returns the underlying error, which carries the class.
func (q quoted) Unwrap() error { return q.error }

// quote replaces an error's text with the registry's message, if there is one.
func quote(err error) error {
	if text, _ := registryMessage(err); text != "" {
		return quoted{text, err}
	}
	return err
}

// denied builds the error for a rejected pull or push. Registries answer alike for private and missing repositories, so
// docker advises a login. A custom reason, such as a quota, is reported without that advice.
func denied(verb string, name reference.Named, err, class error) error {
	text, custom := registryMessage(err)
	if custom && statusOf(err) == http.StatusForbidden {
		return fmt.Errorf("%s %s: %w", verb, reference.FamiliarString(name), quoted{text, class})
	}
	if !custom {
		text = "denied: requested access to the resource is denied"
	}
	return fmt.Errorf("%s access denied for %s, repository does not exist or may require 'docker login': %s: %w",
		verb, reference.FamiliarName(name), text, class)
}

// platformError says that an image exists, but not for the wanted platform. It has docker's text already.
type platformError struct{ error }

func (e platformError) Unwrap() error { return e.error }

// pullError translates a registry error to docker's text. The error class determines the HTTP status. containerd and net/http tell some
// of their errors apart only by words.
func pullError(name reference.Named, err error) error {
	familiar := reference.FamiliarString(name)
	switch {
	case errors.Is(err, docker.ErrInvalidAuthorization) && strings.Contains(err.Error(), "no basic auth credentials"):
		// Without a class, as docker answers it: on a 401 its CLI would ask for a login in the middle of a script.
		return fmt.Errorf("pull %s: no basic auth credentials", familiar)
	case isAuthError(err):
		return denied("pull", name, err, errdefs.ErrNotFound)
	case errors.As(err, new(platformError)):
		return err
	case errdefs.IsNotFound(err):
		return manifestUnknown(familiar)
	}
	return fmt.Errorf("pull %s: %w", familiar, withAdvice(reference.Domain(name), quote(err)))
}

// withAdvice adds a remedy to TLS errors.
func withAdvice(host string, err error) error {
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unknown):
		return fmt.Errorf("%w: put its authority's certificate into /etc/minictl/certs.d/%s/ca.crt, "+
			"or start the daemon with --insecure-registry %s",
			err, host, host)
	case strings.Contains(err.Error(), "server gave HTTP response to HTTPS client"):
		return fmt.Errorf("%w: the registry has no TLS: start the daemon with --insecure-registry %s to use it all the same", err, host)
	}
	return err
}

// manifestUnknown returns docker's error for a missing tag or digest. The repetition is part of docker's text.
func manifestUnknown(familiar string) error {
	return fmt.Errorf("manifest for %s not found: manifest unknown: manifest unknown: %w", familiar, errdefs.ErrNotFound)
}

// pushError translates a registry error to docker's text.
func pushError(name reference.Named, err error) error {
	if isAuthError(err) {
		return denied("push", name, err, errdefs.ErrPermissionDenied)
	}
	return fmt.Errorf("push %s: %w", reference.FamiliarString(name), withAdvice(reference.Domain(name), quote(err)))
}
