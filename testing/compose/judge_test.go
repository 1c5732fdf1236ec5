package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	stepLimit = 3 * time.Minute // for a command to return, and for an engine to settle
	lookPause = 600 * time.Millisecond

	// stillness is how long the facts must stay the same. An engine announces neither a restart nor the absence of one.
	stillness = 1500 * time.Millisecond
)

// game is one scenario on both engines.
type game struct {
	docker, ours *player
	table        []row
	reported     []difference // after the previous step; a difference that lasts is reported, and waited for, only once
}

// verdict is the comparison after one step.
type verdict struct {
	compared int
	allowed  map[string]int // differences, by the row that allows them
	unlisted []difference
}

// both calls fn for both players at once.
func (g *game) both(ctx context.Context, fn func(*player, context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()

	errs := make([]error, 2)
	var calls sync.WaitGroup
	for i, p := range []*player{g.docker, g.ours} {
		calls.Go(func() {
			if err := fn(p, ctx); err != nil {
				errs[i] = fmt.Errorf("%s: %w", p.name, err)
			}
		})
	}

	calls.Wait()
	return errors.Join(errs...)
}

// play takes a step on both engines, and fails the test for each difference that the manual does not list.
func (g *game) play(t *testing.T, sc scenario, s step) verdict {
	t.Log(sc.name+":", s.event)
	earlier := g.docker.facts
	check(t, g.both(t.Context(), func(p *player, ctx context.Context) error { return p.take(ctx, s) }))
	if failed := g.docker.code != 0; failed != s.fails && !sc.random {
		t.Fatalf("the scenario is wrong about Docker, which exits with %d: %s", g.docker.code, g.docker.stderr)
	}

	v, err := g.awaitVerdict(t.Context(), s)
	check(t, err)
	if news := g.unreported(v); len(news) > 0 {
		var report strings.Builder
		for _, d := range news {
			fmt.Fprintln(&report, d)
		}
		t.Errorf("after %s, the manual does not list:\n%s%s%s", s.event, report.String(), g.ours.stdout, g.ours.stderr)
	}

	if *showFacts {
		t.Log(g.docker.facts.since(earlier))
	}

	g.reported = v.unlisted
	return v
}

// awaitVerdict looks at both engines until they have settled and agree, or until minictl has stood still for the flag -patience.
func (g *game) awaitVerdict(ctx context.Context, s step) (verdict, error) {
	for limit := time.Now().Add(stepLimit); ; {
		<-time.After(lookPause)
		late := time.Now().After(limit)

		// A look fails if a container is removed meanwhile.
		err := g.both(ctx, (*player).look)
		if err == nil && g.docker.pending != nil {
			err = fmt.Errorf("Docker has not settled: %w", g.docker.pending)
		}
		if err != nil && late {
			return verdict{}, err
		}
		if err != nil {
			continue
		}

		stillFor := min(time.Since(g.docker.changed), time.Since(g.ours.changed))
		final := late || stillFor >= *patience
		agreed := g.ours.pending == nil && len(g.unreported(g.judge(s, g.docker.facts, g.ours.facts))) == 0
		if !final && (!agreed || stillFor < stillness) {
			continue
		}

		docker, dockerErr := g.docker.withComposePs(ctx)
		ours, ourErr := g.ours.withComposePs(ctx)
		if err := errors.Join(dockerErr, ourErr); err != nil {
			return verdict{}, err
		}
		if v := g.judge(s, docker, ours); final || len(g.unreported(v)) == 0 {
			return v, nil
		}
	}
}

func (g *game) judge(s step, docker, ours facts) verdict {
	found, compared := compare(docker, ours)
	v := verdict{compared: compared, allowed: map[string]int{}}
	for _, d := range found {
		if row, listed := explain(g.table, s.event, d); listed {
			v.allowed[row]++
		} else {
			v.unlisted = append(v.unlisted, d)
		}
	}
	return v
}

func (g *game) unreported(v verdict) []difference {
	return slices.DeleteFunc(slices.Clone(v.unlisted), func(d difference) bool { return slices.Contains(g.reported, d) })
}
