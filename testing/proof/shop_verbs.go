package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The steps in this file start and stop what is deployed.

// someServices returns one service, or all of them, with the arguments that tell compose so.
func (s *shop) someServices() (services []string, args string) {
	if s.rng.IntN(2) == 0 {
		return slices.Concat(shopServices(), shopJobs()), ""
	}
	service := pick(s.rng, web, web, worker, db, docs)
	return []string{service}, s.shortName(service)
}

// wantStarted notes that services are to run, with those that they depend on.
func (s *shop) wantStarted(services ...string) {
	for _, service := range services {
		delete(s.stopped, service)
		s.wantStarted(dependencies(service)...)
	}
}

func dependencies(service string) []string {
	return map[string][]string{web: {db}, worker: {web}}[service]
}

func (s *shop) wantStopped(services ...string) {
	for _, service := range services {
		s.stopped[service] = true
	}
}

func (s *shop) startAll(ctx context.Context) {
	clear(s.stopped)
	s.run(ctx, "minictl compose start")
	s.settle(ctx)
}

func (s *shop) composeStop(ctx context.Context) {
	services, args := s.someServices()
	s.wantStopped(services...)
	s.disturbed(ctx, "minictl compose stop %s", args)
}

func (s *shop) composeStart(ctx context.Context) {
	services, args := s.someServices()
	s.wantStarted(services...)
	s.disturbed(ctx, "minictl compose start %s", args)
}

func (s *shop) stopAndStart(ctx context.Context) {
	services, args := s.someServices()
	s.wantStopped(services...)
	s.run(ctx, "minictl compose stop %s", args)
	s.settle(ctx)

	s.wantStarted(services...)
	s.disturbed(ctx, "minictl compose start %s", args)
}

// composeRestart also starts a service that is stopped, but none that it depends on.
func (s *shop) composeRestart(ctx context.Context) {
	services, args := s.someServices()
	for _, service := range services {
		delete(s.stopped, service)
	}

	s.restart(ctx, "minictl compose restart "+args, services...)
}

// restart types a command that must start the programs of some services anew. An accident may keep them from reporting that.
func (s *shop) restart(ctx context.Context, command string, services ...string) {
	before, hasAccident := s.programs.startCounts(), len(s.step.faults) > 0
	s.disturbed(ctx, "%s", command)
	s.insist(ctx, func() error {
		for _, service := range services {
			if !hasAccident && s.wanted(service) > 0 && s.programs.startCounts()[service] == before[service] {
				return fmt.Errorf("%s has not restarted %s", command, service)
			}
		}
		return nil
	})
}

// harmless types a command that must restart nothing. The checkpoint shows whether it has changed anything else.
func (s *shop) harmless(ctx context.Context, format string, a ...any) string {
	before := s.programs.startCounts()
	out := s.run(ctx, format, a...)
	s.settle(ctx)
	if after := s.programs.startCounts(); !maps.Equal(before, after) {
		s.tb.Fatalf("the services had started %v times, and now %v", before, after)
	}
	return out
}

func (s *shop) composeScale(ctx context.Context) {
	service := pick(s.rng, web, web, worker, docs)
	if service == docs || s.deployed.webs > 1 { // minictl refuses further replicas that it has not pinned to their volume
		s.replicas[service] = 1 + s.replicas[service]%3
	}
	s.wantStarted(service)
	s.disturbed(ctx, "minictl compose scale %s=%d", s.shortName(service), s.replicas[service])
}

// runOneOff checks that a one-off container has the present release and secret.
func (s *shop) runOneOff(ctx context.Context) {
	service := pick(s.rng, web, worker)
	s.wantStarted(dependencies(service)...)
	out := s.disturbed(ctx, "minictl compose run --rm -T -e PROOF_SERVICE= %s version", s.shortName(service))

	if want := fmt.Sprintln(s.versions[web], s.key); !slices.Contains(slices.Collect(strings.Lines(out)), want) {
		s.tb.Fatalf("the one-off container has printed %q, want the version and the secret %q", out, want)
	}
}

// nameMigration runs the present release's migration, which refuses after a rollback. The command must tell which has happened.
func (s *shop) nameMigration(ctx context.Context) {
	s.programs.allowMigration(s.versions[web])
	_, err := s.try(ctx, "minictl compose %s migrate", pick(s.rng, "run --rm -T", "start", "restart"))

	if results := s.programs.migrationResults(); !slices.Equal(results, []bool{err == nil}) {
		s.tb.Fatalf("want one run of the migration with the command's result, got the results %v and the error: %v", results, err)
	}
}

// stopContainer stops one replica, and brings it back in one of the ways that the manual or the status names.
func (s *shop) stopContainer(ctx context.Context) {
	service := pick(s.rng, shopServices()...)
	container := "shop-" + s.shortName(service) + "-1"
	s.replicas[service]--
	s.run(ctx, "minictl stop %s", container)
	s.settle(ctx)

	s.replicas[service]++
	command := pick(s.rng, "minictl start "+container, "minictl restart "+container, "minictl compose start", "")
	if command == "" {
		command = s.awaitStartAdvice(ctx)
		s.laptop.pasted++
	}
	s.disturbed(ctx, "%s", command)
}

func (s *shop) awaitStartAdvice(ctx context.Context) (command string) {
	s.insist(ctx, func() error {
		out, _ := s.shell(ctx, "minictl cluster status", 0)
		printed := printedCommands(out)
		i := slices.IndexFunc(printed, startingCommand.MatchString)
		if i < 0 {
			return fmt.Errorf("the status does not say how to start the replica: %s", out)
		}
		command = printed[i]
		return nil
	})
	return command
}

func (s *shop) restartContainer(ctx context.Context) {
	service := pick(s.rng, shopServices()...)
	s.restart(ctx, "minictl restart shop-"+s.shortName(service)+"-1", service)
}

func (s *shop) runJob(ctx context.Context) { s.trigger(ctx, pick(s.rng, shopJobs()...)) }

// trigger runs a job, which must have ended in the present version when the command returns.
func (s *shop) trigger(ctx context.Context, job string) {
	before := s.programs.jobsEnded.Load()
	s.disturbed(ctx, "minictl service trigger %s", job)

	if s.programs.jobsEnded.Load() == before {
		s.tb.Fatalf("%s has succeeded without a run", job)
	}
	if version := int(s.programs.jobVersion.Load()); version != s.versions[job] {
		s.tb.Fatalf("%s has run in version %d, want %d", job, version, s.versions[job])
	}
}
