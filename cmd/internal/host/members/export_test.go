package members

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (ms *Members) Joined(ctx context.Context) api.ClusterJoinResponse { return ms.joined(ctx) }
