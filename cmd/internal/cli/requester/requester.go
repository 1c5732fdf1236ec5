// Package requester tells the daemon who asks for a change, and for which stacks that user has confirmed it.
package requester

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
)

// AuthorEnv overrides Author.
const AuthorEnv = "MINICTL_AUTHOR"

// ciActors are the variables in which CI systems name the person who has started a job. A job that is run again has two.
var ciActors = []string{
	"GITHUB_TRIGGERING_ACTOR", "GITHUB_ACTOR", "GITLAB_USER_LOGIN", "CIRCLE_USERNAME", "BUILDKITE_BUILD_CREATOR",
	"BUILD_REQUESTEDFOR", "BUILD_USER_ID", "DRONE_COMMIT_AUTHOR", "CI_COMMIT_AUTHOR",
}

// Author returns who runs this command: a CI job's actor, or USER@MACHINE. Under sudo, USER is the invoking user.
func Author() string {
	if given := os.Getenv(AuthorEnv); given != "" {
		return given
	}
	for _, variable := range ciActors {
		if actor := os.Getenv(variable); actor != "" {
			return actor + " (CI)"
		}
	}

	name := os.Getenv("SUDO_USER")
	if u, err := user.Current(); err == nil {
		name = cmp.Or(name, u.Username)
	}
	return strings.TrimPrefix(name+"@"+Machine(), "@")
}

// Machine returns this machine's name. It is only informational, so it may be empty.
func Machine() string {
	name, _ := os.Hostname()
	return name
}

// Confirming returns a context whose requests are confirmed for some more stacks.
func Confirming(ctx context.Context, stacks ...string) context.Context {
	return api.WithRequester(ctx, api.Requester{Confirmed: slices.Concat(api.RequesterOf(ctx).Confirmed, stacks)})
}

// AddConfirmFlag adds --confirm, whose stacks go into the command's context.
func AddConfirmFlag(cmd *cobra.Command) {
	stacks := cmd.Flags().StringSlice("confirm", nil, "Go on although the change to this `STACK` may be an accident, or the stack is protected")
	next := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		cmd.SetContext(Confirming(cmd.Context(), *stacks...))
		if next == nil {
			return nil
		}
		return next(cmd, args)
	}
}

// AddHeaders adds the author and the confirmations to a request that may change something.
func AddHeaders(r *http.Request) {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return
	}
	r.Header.Set(api.AuthorHeader, url.PathEscape(Author()))
	for _, stack := range api.RequesterOf(r.Context()).Confirmed {
		r.Header.Add(api.ConfirmHeader, stack)
	}
}
