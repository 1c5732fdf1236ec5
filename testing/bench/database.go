package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/testing/bench/report"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/postgres"
)

const (
	targetOutageS   = 0.4
	idleClients     = 10
	databaseUpdates = 10
	// clientIdleTime is how long the clients have been silent when an update begins.
	clientIdleTime = time.Second
)

// database measures for how long an update keeps new clients from a single PostgreSQL that has idle ones.
func (t *trio) database() ([]report.Figure, error) {
	ctx := context.Background()
	if _, err := t.run("load", "-q", "-i", postgresImage); err != nil {
		return nil, err
	}
	if _, errOut, code := t.host.RunInput(ctx, postgres.Password, t.bin, "secret", "create", "password", "-"); code != 0 {
		return nil, errors.New(errOut)
	}

	direct, err := t.outages(ctx, "host", t.hosts[:1])
	if err != nil || !t.balances() {
		return direct, err
	}

	balanced, err := t.outages(ctx, "ingress", t.hosts)
	return append(direct, balanced...), err
}

// outages runs a database on the first host with a port of the given mode, and updates it under clients of each of via in turn.
func (t *trio) outages(ctx context.Context, mode string, via []*lab.Host) ([]report.Figure, error) {
	flags := postgres.ServiceFlags()
	flags[slices.Index(flags, "--publish")+1] = "published=5432,target=5432,mode=" + mode
	create := []string{
		"service", "create", "--quiet", "--name", "db", "--network", shop, "--update-monitor", "1s",
		"--constraint", "node.hostname==" + t.host.Name(),
	}
	if _, err := t.run(slices.Concat(create, flags, []string{"postgres"})...); err != nil {
		return nil, err
	}

	var whole, added report.Sample
	for i := range databaseUpdates {
		outage, err := t.outage(ctx, via[i%len(via)])
		if err != nil {
			return nil, err
		}

		own, err := postgres.OwnTime(t.host.MustRun("sh", "-c", `"$0" service logs --raw db 2>&1`, t.bin))
		if err != nil {
			return nil, err
		}
		whole, added = append(whole, outage.Seconds()), append(added, (outage-own).Seconds())
	}

	what := fmt.Sprintf("outage of a PostgreSQL with %d idle clients in an update, port in %s mode", idleClients, mode)
	return []report.Figure{
		{What: what, Values: whole, Format: "%.2f s"},
		{What: "… less its own stop and start", Values: added, Format: "%.2f s", Target: targetOutageS},
	}, t.remove("db")
}

// outage updates the database. It returns the time from the last connection to the old server to the first to the new.
func (t *trio) outage(ctx context.Context, via *lab.Host) (time.Duration, error) {
	pool, err := postgres.Pool(ctx, t.visitor, via, idleClients)
	if err != nil {
		return 0, err
	}
	defer pool.Close()

	var old time.Time
	err = until(func() (err error) {
		if n := pool.Stat().IdleConns(); n < idleClients {
			return fmt.Errorf("%d clients of %d are connected", n, idleClients)
		}
		old, err = postgres.ServerStart(ctx, pool.Config().ConnConfig)
		return err
	})
	if err != nil {
		return 0, err
	}

	time.Sleep(clientIdleTime)

	last := time.Now()
	updated := make(chan error, 1)
	go func() {
		_, err := t.update("--force", "db")
		updated <- err
	}()

	err = until(func() error {
		started, err := postgres.ServerStart(ctx, pool.Config().ConnConfig)
		if err == nil && started.Equal(old) {
			last, err = time.Now(), errors.New("the old server still answers")
		}
		return err
	})
	outage := time.Since(last)
	return outage, errors.Join(err, <-updated)
}
