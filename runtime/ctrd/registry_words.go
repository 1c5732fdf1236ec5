package ctrd

import (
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

// refused tells whether a registry said no to who asked, not to what was asked.
func refused(err error) bool {
	status := statusOf(err)
	return errors.Is(err, docker.ErrInvalidAuthorization) || errdefs.IsUnauthorized(err) || status == http.StatusUnauthorized || status == http.StatusForbidden
}

// statusOf is the HTTP status that an answer was refused with; 0 if there was none.
func statusOf(err error) int {
	var status remoteerrors.ErrUnexpectedStatus
	errors.As(err, &status)
	return status.StatusCode
}

// words are what a registry, or its token server, says of the reason, in docker's form: "denied: your quota is used up".
// own tells whether that is more than the code's usual message. Empty: it says nothing.
func words(err error) (text string, own bool) {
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
			own = own || e.Message != docker.ParseErrorCode(e.Code).Message()
		}
	}
	if len(all) == 0 && body.Details != "" {
		all, own = []string{body.Details}, true
	}

	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) { // it is shown on terminals
			return ' '
		}
		return r
	}, strings.Join(all, "; "))
	return text, own
}

// quoted is an error that is told in the registry's words.
type quoted struct {
	words string
	error
}

// Error implements error.
func (q quoted) Error() string { return q.words }

// Unwrap gives the class.
func (q quoted) Unwrap() error { return q.error }

// quote has an error be told in the registry's words, if it gave any.
func quote(err error) error {
	if text, _ := words(err); text != "" {
		return quoted{text, err}
	}
	return err
}

// denied is what becomes of a refusal. Registries say the same of a repository that is private and of one that does not exist,
// so that docker advises a login; a reason of their own, such as a quota, is told alone.
func denied(verb string, name reference.Named, err, class error) error {
	text, own := words(err)
	if own && statusOf(err) == http.StatusForbidden {
		return fmt.Errorf("%s %s: %w", verb, reference.FamiliarString(name), quoted{text, class})
	}
	if !own {
		text = "denied: requested access to the resource is denied"
	}
	return fmt.Errorf("%s access denied for %s, repository does not exist or may require 'docker login': %s: %w", verb, reference.FamiliarName(name), text, class)
}
