package setup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/cluster"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// keeper returns the manager that takes the backup and keeps it, or nil if there is none. That is the last to be upgraded.
func (u *upgrade) keeper(st api.ClusterStatus, todo []plan.Step) *host {
	if st.Store != "" {
		return nil
	}

	var candidates []api.ClusterNodeStatus
	for _, s := range slices.Backward(todo) {
		candidates = append(candidates, s.Node)
	}

	for _, n := range append(candidates, st.Nodes...) {
		if !plan.Up(n) { // a host that has missed the switch answers, but cannot read the cluster's state
			continue
		}
		h := u.hosts[n.ID]
		if h != nil && plan.Clustered(h.Status) && !plan.Witness(plan.Self(*h.Status)) && plan.Self(*h.Status).NodeRole != api.RoleWorker {
			return h
		}
	}
	return nil
}

// backUp leaves a backup on a manager, with a random passphrase beside it. That needs no question, and gives nothing away: root
// there has the cluster's keys anyway.
func (u *upgrade) backUp(ctx context.Context, h *host) error {
	if h == nil {
		return nil
	}

	var plain io.ReadCloser
	var refusal error
	err := await(ctx, u.o.timeout, func() error {
		if plain, refusal = h.cluster.Backup(ctx); errdefs.IsUnavailable(refusal) { // an election
			return refusal
		}
		return nil
	})
	if err := cmp.Or(err, refusal); err != nil {
		return err
	}
	defer plain.Close()

	var sealed bytes.Buffer
	phrase, err := cluster.SealAtRandom(&sealed, plain)
	if err != nil {
		return err
	}

	name := fmt.Sprintf("%s/cluster-%s", api.UpgradeBackupDir, time.Now().UTC().Format("20060102-150405"))
	if err := h.write(ctx, name+".passphrase", len(phrase)+1, strings.NewReader(phrase+"\n")); err != nil {
		return err
	}
	if err := h.write(ctx, name+".age", sealed.Len(), &sealed); err != nil {
		return err
	}

	u.backup = fmt.Sprintf("%s.age on %s, with its passphrase beside it", name, plan.Self(*h.Status).Name)
	say(u.c, "The backup is %s.", u.backup)
	return nil
}
