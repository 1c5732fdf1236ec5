//go:build !linux

package adopt

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func run(context.Context, *console.Console, options) error { return errNotOnServer }
