package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The steps in this file change what the shop's services run.

// shopEnv is what the operator edits in .env.
type shopEnv struct {
	version, dbVersion int
	webs               int    // with two, minictl pins the users of the uploads to their host
	broken             string // the part of the program that exits at once
}

// edit gives the files a new version.
func (s *shop) edit(broken string) {
	s.files.version++
	s.files.broken = broken
	if broken == "" && s.rng.IntN(3) == 0 {
		s.files.dbVersion = s.files.version
	}
	s.files.webs = 1 + s.rng.IntN(2)
	s.write(".env", fmt.Sprintf("VERSION=%d\nDB_VERSION=%d\nWEBS=%d\nBROKEN=%s\nWALK=%s\n",
		s.files.version, s.files.dbVersion, s.files.webs, broken, s.programs.addr))
}

func (e shopEnv) versions() map[string]int {
	return map[string]int{db: e.dbVersion, docs: 0, web: e.version, worker: e.version, reportJob: e.version, mailJob: e.version}
}

func (s *shop) wantVersions(versions map[string]int) {
	for service, version := range versions {
		s.want(service, version)
	}
}

// wantRelease notes that all services are to run as a release says.
func (s *shop) wantRelease(release shopEnv) {
	s.deployed = release
	s.wantVersions(release.versions())
	s.replicas = map[string]int{db: 1, web: release.webs, worker: 1, docs: 1}
	clear(s.stopped)
}

func (s *shop) deployNew(ctx context.Context) {
	s.edit("")
	s.deployFiles(ctx)
	if !slices.Contains(s.programs.migrationResults(), true) {
		s.tb.Fatalf("version %d is deployed without its migration", s.files.version)
	}
}

// deployUnchanged deploys the same files again, unless they are broken.
func (s *shop) deployUnchanged(ctx context.Context) {
	if s.files.broken != "" {
		s.edit("")
	}
	s.deployFiles(ctx)
}

// setVariable stores a variable, which every later deploy then reads, and deploys.
func (s *shop) setVariable(ctx context.Context) {
	s.run(ctx, "minictl env set NOTE=%d", s.rng.IntN(1000))
	s.deployUnchanged(ctx)
}

func (s *shop) deployFiles(ctx context.Context) {
	s.wantRelease(s.files)
	s.programs.allowMigration(s.files.version)
	s.disturbed(ctx, "minictl deploy")
}

// deployBroken leaves the rollback to minictl. If web is the broken part, the schema has changed by then.
func (s *shop) deployBroken(ctx context.Context) {
	s.edit(pick(s.rng, "web", "web", "migrate"))
	s.wantVersions(s.files.versions())
	s.programs.allowMigration(s.files.version)

	s.duringAccident(ctx, func() error {
		out, err := s.try(ctx, "minictl deploy")
		if err == nil {
			s.fail(fmt.Errorf("a release with a broken %s is deployed", s.files.broken))
		}
		if strings.Contains(out, "was rolled back") {
			return nil
		}
		return err
	})
	s.wantVersions(s.deployed.versions())
}

// noteReleases notes the deployed files for each release that has succeeded since the last checkpoint.
func (s *shop) noteReleases(ctx context.Context) {
	type release struct {
		Number int
		State  string
	}
	for _, h := range s.inUse() {
		for _, r := range ask[struct{ Releases []release }](ctx, h, "/cluster/stacks/"+stack).Releases {
			if _, isKnown := s.releases[r.Number]; r.State == "deployed" && !isKnown {
				s.releases[r.Number] = s.deployed
			}
		}
	}
}

func (s *shop) rollBack(ctx context.Context) {
	if len(s.releases) < 2 {
		s.deployNew(ctx)
		s.settle(ctx)
		s.programs.allowMigration(noMigration)
	}

	numbers := slices.Sorted(maps.Keys(s.releases))
	previous := numbers[len(numbers)-2]
	s.wantRelease(s.releases[previous])
	if len(s.step.faults) == 0 {
		s.run(ctx, "minictl stack rollback shop")
	} else { // a second plain rollback would undo the first
		s.disturbed(ctx, "minictl stack rollback --to %d shop", previous)
	}
}

func (s *shop) updateSecret(ctx context.Context) {
	s.key++
	s.disturbed(ctx, "printf %d | minictl secret update key -", s.key)
}
