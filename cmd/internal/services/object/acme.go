package object

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// The key of the api.ACMEOptions, which exists only while an option is set.
const (
	KeyACMEPrefix = "acme/"
	KeyACME       = KeyACMEPrefix + "options"
)

// ReadACME returns the options from the local replica, or from the leader if fresh is set.
func ReadACME(ctx context.Context, s store.Store, fresh bool) (options api.ACMEOptions, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, s, KeyACME, fresh, &options)
	return options, unchanged, err
}
