package history

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// maxFallback is how much older than a partial backup a complete backup may be, for Choose to prefer it by default.
const maxFallback = 24 * time.Hour

// Choose returns the backup that a restore request selects, with notes on backups that the user may prefer. all is
// sorted newest first. Choose never guesses between clusters, so a new cluster's backups cannot hide a lost cluster's.
func Choose(all []Backup, req api.BackupRestoreRequest) (chosen Backup, notes []string, err error) {
	if len(all) == 0 {
		return chosen, nil, errors.New("the repository has no backup. See whether it is the right one:\n    minictl backup status")
	}
	candidates := xslices.Filter(all, func(b Backup) bool {
		hasVolume := req.Volume == "" || slices.Contains(b.Volumes, req.Volume)
		isInTime := req.At.IsZero() || b.Time.Unix() <= req.At.Unix()
		return hasVolume && isInTime && strings.HasPrefix(b.ID, req.ID) && strings.HasPrefix(b.Cluster, req.Cluster)
	})
	switch {
	case len(candidates) == 0 && req.Volume != "":
		return chosen, nil, fmt.Errorf("there is no such backup of volume %s. To list them:\n    minictl backup ls", req.Volume)
	case len(candidates) == 0:
		return chosen, nil, errors.New("there is no such backup. To list them:\n    minictl backup ls")
	case len(candidates) > 1 && req.ID != "":
		return chosen, nil, fmt.Errorf("the IDs of several backups begin with %s: give more of it", req.ID)
	}

	heads := newestOfEachCluster(candidates, req.Volume != "")
	if len(heads) > 1 {
		return chosen, nil, ambiguityError(heads)
	}
	chosen = heads[0]
	if !chosen.Own && slices.ContainsFunc(candidates, func(b Backup) bool { return b.Cluster == chosen.Origin.Cluster }) {
		notes = append(notes, fmt.Sprintf("Cluster %s was itself restored from a backup. If that was only a trial, add --cluster %s.",
			chosen.Cluster, chosen.Origin.Cluster))
	}
	withServices := xslices.Filter(candidates, func(b Backup) bool { return b.Cluster == chosen.Cluster && b.Services > 0 })
	if req.Volume == "" && chosen.Services == 0 && len(withServices) > 0 {
		return Backup{}, nil, fmt.Errorf("backup %s was taken after all services were removed. The last one with services is from %s:\n"+
			"    minictl backup restore --at %s", chosen.ID, withServices[0].Time.Format(time.RFC3339), withServices[0].ID)
	}
	// A restore of the whole cluster prefers a recent complete backup to a newer partial one.
	whole := xslices.Filter(candidates, func(b Backup) bool { return b.Cluster == chosen.Cluster && !b.Partial })
	if req.Volume == "" && chosen.Partial && len(whole) > 0 {
		if chosen.Time.Sub(whole[0].Time) > maxFallback {
			return Backup{}, nil, fmt.Errorf("the newest backup lacks a volume or an image, and the last complete one is much older. "+
				"Add one of these:\n    --at %s   # %s, partial\n    --at %s   # %s",
				chosen.ID, chosen.Time.Format(time.RFC3339), whole[0].ID, whole[0].Time.Format(time.RFC3339))
		}
		notes = append(notes, fmt.Sprintf("The later backup of %s lacks a volume or an image. To restore it all the same, add --at %s.",
			chosen.Time.Format(time.RFC3339), chosen.ID))
		chosen = whole[0]
	}
	return chosen, notes, nil
}

// newestOfEachCluster returns the newest backup of each cluster that the user may mean.
//
// A cluster is omitted if another cluster was restored from its last backup. If the old cluster has taken a backup
// since, the histories have forked, and only the user knows which is the real one. This cluster's own history wins over
// clusters restored from it and, if isRunning (a restore of one volume), over the cluster that it came from.
func newestOfEachCluster(all []Backup, isRunning bool) (heads []Backup) {
	seen := map[string]bool{}
	for _, b := range all {
		if seen[b.Cluster] {
			continue
		}
		seen[b.Cluster] = true

		isContinued := !b.Own && slices.ContainsFunc(all, func(other Backup) bool {
			return other.Origin.Cluster == b.Cluster && (!b.Time.After(other.Origin.Time) || (other.Own && isRunning))
		})
		isForkOfOwn := slices.ContainsFunc(all, func(other Backup) bool { return other.Own && other.Cluster == b.Origin.Cluster })
		if !isContinued && !isForkOfOwn {
			heads = append(heads, b)
		}
	}
	return heads
}

func ambiguityError(heads []Backup) error {
	var choices strings.Builder
	for _, b := range heads {
		fmt.Fprintf(&choices, "\n    --cluster %s   # %s, %s", b.Cluster, b.Time.Format(time.RFC3339), units.HumanSize(float64(b.Size)))
		if b.Origin.Cluster != "" {
			choices.WriteString(", restored from " + b.Origin.Cluster)
		}
		if b.Own {
			choices.WriteString(", this cluster")
		}
	}
	return fmt.Errorf("the repository has such backups of several clusters. Add one of these:%s", &choices)
}
