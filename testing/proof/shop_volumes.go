package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// The steps in this file copy, move and restore the shop's volumes.

type copyName struct{ volume, id string }

func (s *shop) someVolume() string { return pick(s.rng, shopVolumes()...) }

// someTarget returns a host that can take a volume.
func (s *shop) someTarget(volume string) *host {
	return pick(s.rng, slices.DeleteFunc(s.others(s.homes[volume]), func(h *host) bool { return h == s.drained })...)
}

// locateVolumes asks where minictl has put the volumes. The next checkpoint reads them there.
func (s *shop) locateVolumes(ctx context.Context) {
	s.insist(ctx, func() error {
		out, err := s.inUse()[0].output(ctx, "", "service", "volumes", "--format", "{{.Volume}} {{.Node}}")
		for _, name := range shopVolumes() {
			i := slices.IndexFunc(s.inUse(), func(h *host) bool { return strings.Contains(out, name+" "+h.Name()) && h != s.drained })
			if i < 0 {
				return errors.Join(fmt.Errorf("%s is on no host that is in use: %s", name, out), err)
			}
			s.setHome(name, s.inUse()[i])
		}
		return nil
	})
}

func (s *shop) setHome(volume string, h *host) {
	s.homes[volume] = h
	delete(s.spares[volume], h)
	if volume == orders {
		s.data = h
	}
}

// noteSpare notes that a host has a volume's data up to a time.
func (s *shop) noteSpare(volume string, h *host, until time.Time) {
	if s.spares[volume] == nil {
		s.spares[volume] = map[*host]time.Time{}
	}
	s.spares[volume][h] = until
}

// copiesOf returns a volume's copies, the newest first.
func (s *shop) copiesOf(ctx context.Context, volume string) []volumeCopy {
	return ask[struct{ Copies []volumeCopy }](ctx, s.inUse()[0], "/copies?volume="+volume).Copies
}

// checkManualCopies notes the copies that were taken by hand. It returns an error if an earlier one is gone, or only on the given host.
func (s *shop) checkManualCopies(ctx context.Context, leaving *host) error {
	missing := maps.Clone(s.manual)
	for _, name := range shopVolumes() {
		for _, c := range s.copiesOf(ctx, name) {
			if keeper := s.hostNamed(c.Host); c.isManual() && keeper != leaving {
				delete(missing, copyName{name, c.ID})
				s.manual[copyName{name, c.ID}] = keeper
			}
		}
	}

	if len(missing) > 0 {
		return fmt.Errorf("%w: no host that stays has the manual copies %v", history.ErrDestroyed, slices.Collect(maps.Keys(missing)))
	}
	return nil
}

func (s *shop) copyVolume(ctx context.Context) {
	volume := s.someVolume()
	keeper := s.someTarget(volume)
	began := time.Now()
	s.disturbed(ctx, "minictl volume copy %s %s", volume, keeper.Name())
	s.noteSpare(volume, keeper, began)
}

func (s *shop) moveVolume(ctx context.Context) {
	volume := s.someVolume()
	from, to := s.homes[volume], s.someTarget(volume)
	began := time.Now()
	s.disturbed(ctx, "minictl volume move %s %s", volume, to.Name())
	s.setHome(volume, to)
	s.noteSpare(volume, from, began)

	if s.rng.IntN(2) == 0 {
		s.settle(ctx)
		hasTidied := s.pasteAdvice(ctx)
		if _, err := os.Stat(from.volumeFile(volume, "rows")); hasTidied && err == nil {
			s.tb.Fatalf("the advice has left the old data of %s on %s", volume, from.Name())
		}
	}
}

// moveStopped moves a volume that no container holds, so that only minictl's own care protects it from the advice.
func (s *shop) moveStopped(ctx context.Context) {
	s.wantStopped(slices.Concat(shopServices(), shopJobs())...)
	s.run(ctx, "minictl compose stop")
	s.moveVolume(ctx)
}

// restoreVolume goes back to any of a volume's copies.
func (s *shop) restoreVolume(ctx context.Context) {
	volume := s.someVolume()
	c := s.someCopyOf(ctx, volume)
	c.laterRow = s.laterRow(ctx, volume)
	s.disturbed(ctx, "minictl volume restore %s --at %s <<<y", volume, c.ID)
	s.noteRestore(volume, c)
}

// restoreBeside restores a copy as a new volume, and reads that. The volume in service must not notice.
func (s *shop) restoreBeside(ctx context.Context) {
	volume, name := s.someVolume(), fmt.Sprint("rescue", s.steps)
	c := s.someCopyOf(ctx, volume)
	s.harmless(ctx, "minictl volume restore %s --at %s --as %s", volume, c.ID, name)

	i := slices.IndexFunc(s.hosts, func(h *host) bool {
		_, err := os.Stat(h.volumeFile(name, ""))
		return err == nil
	})
	if i < 0 {
		s.tb.Fatalf("no host has the volume %s", name)
	}
	rows, err := readRowsFile(s.hosts[i].volumeFile(name, "rows"))
	s.must(err)
	s.seen.record(func(h *history.History, now time.Duration) {
		h.Exports = append(h.Exports, history.Export{Volume: volume, At: now, Copied: c.Time.Sub(s.seen.began), Rows: rows})
	})
	s.run(ctx, "minictl --node %s volume rm %s", s.hosts[i].Name(), name)
}

// dryRun asks what a restore or an evacuation would do, and would agree if it were asked.
func (s *shop) dryRun(ctx context.Context) {
	volume := s.someVolume()
	c := s.someCopyOf(ctx, volume)
	s.harmless(ctx, "minictl volume restore --dry-run %s --at %s <<<y", volume, c.ID)
	s.harmless(ctx, "minictl node evacuate --dry-run %s <<<y", s.homes[volume].Name())
	if s.backupHost != nil {
		s.harmless(ctx, "minictl backup restore --dry-run %s <<<y", volume)
	}
}

func (s *shop) someCopyOf(ctx context.Context, volume string) volumeCopy {
	position := s.rng.IntN(4)
	if len(s.copiesOf(ctx, volume)) == 0 {
		s.run(ctx, "minictl volume copy %s", volume)
	}

	all := s.copiesOf(ctx, volume)
	if len(all) == 0 {
		s.tb.Fatalf("%s has been copied, and has no copy", volume)
	}
	return all[position%len(all)]
}

// laterRow returns a new row in a volume, which a restore must undo. It returns 0 if the volume takes none now.
func (s *shop) laterRow(ctx context.Context, volume string) int64 {
	if volume == reports || !s.isOpen() {
		return 0
	}
	a, err := s.order(ctx, s.inUse()[0], volume)
	s.must(err)
	return a.Row
}

// noteRestore notes that the operator has given up a volume's rows since a copy.
func (s *shop) noteRestore(volume string, c volumeCopy) {
	delete(s.spares, volume)
	s.seen.record(func(h *history.History, now time.Duration) {
		h.Restores = append(h.Restores, history.Restore{Volume: volume, Copied: c.Time.Sub(s.seen.began), Ended: now, Undone: c.laterRow})
	})
}

// takeBackup first sets up a repository if there is none. That is a directory of the host that the laptop talks to.
func (s *shop) takeBackup(ctx context.Context) {
	if s.backupHost == nil {
		repository := filepath.Join(s.lab.Dir(), fmt.Sprint("repository", s.steps))
		s.write("password", "tulip\n")
		s.run(ctx, "minictl backup init --every 0 --password-file password %s <<<y", repository)
		s.backupHost = s.hosts[0]
	}

	s.backedUp = time.Now()
	s.disturbed(ctx, "minictl backup now")
}

// restoreBackup restores any volume from the last backup, which must have them all.
func (s *shop) restoreBackup(ctx context.Context) {
	if s.backupHost == nil {
		s.takeBackup(ctx)
		s.settle(ctx)
	}

	volume := s.someVolume()
	saved := volumeCopy{Time: s.backedUp, laterRow: s.laterRow(ctx, volume)}
	s.disturbed(ctx, "minictl backup restore %s <<<y", volume)
	s.noteRestore(volume, saved)
}

func (s *shop) pruneHosts(ctx context.Context) {
	command := pick(s.rng, "system prune -af --volumes", "volume prune -af", "image prune -af", "container prune -f")
	for _, h := range s.hosts {
		s.disturbed(ctx, "minictl --node %s %s", h.Name(), command)
	}
}
