package backup

import (
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// planLifetime covers a short answer to the question whether to restore.
const planLifetime = 30 * time.Second

// lastPlan keeps what the plan of a volume's restore has read from the repository, so that the restore itself starts two restics less.
// A snapshot never changes. If it has been removed meanwhile, the restore fails before it changes anything. That is not so for the
// restore of a whole cluster, which therefore reads everything again.
type lastPlan struct {
	mu     sync.Mutex
	read   *planInput
	expiry *time.Timer
}

// planInput is what a plan has read.
type planInput struct {
	setting   setting
	snapshots []restic.Snapshot
	backupID  string
	manifest  []byte // of that backup
}

func (p *lastPlan) keep(read *planInput) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.read = read
	if p.expiry == nil {
		p.expiry = time.AfterFunc(planLifetime, func() { p.take() })
	}
	p.expiry.Reset(planLifetime)
}

// take returns nil if nothing is kept, and keeps nothing afterwards.
func (p *lastPlan) take() *planInput {
	p.mu.Lock()
	defer p.mu.Unlock()

	read := p.read
	p.read = nil
	return read
}

// takeFor returns nil unless req is the restore that was planned. After any other job, the listing may be outdated.
func (p *lastPlan) takeFor(req request) *planInput {
	read := p.take()
	restoresVolume := req.Kind == jobRestore && req.Restore.Volume != ""
	if read == nil || !restoresVolume || req.Restore.ID != read.backupID || !req.Setting.hasRepositoryOf(read.setting) {
		return nil
	}
	return read
}
