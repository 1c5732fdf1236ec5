package main

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/postgres"
	"github.com/minictl/minictl/testing/visitor"
	"github.com/minictl/minictl/testing/visitor/outage"
)

//go:embed quiet.yml
var quietFile string

// dbEvery says which deploys of a quiet run replace the database. The others replace the site.
const dbEvery = 5

// runQuiet checks that a cluster without faults sends no message, while good deploys are spread over the span.
func (o options) runQuiet(ctx context.Context, out io.Writer) error {
	p := lab.Program{Log: o.logTo(out, "")}
	return p.Run(func() error {
		w := &world{options: o, tb: &p, lab: lab.New(&p)}
		w.startHosts(ctx)
		w.deployQuiet(ctx, 0)
		w.startVisitor(ctx)
		p.Cleanup(func() { w.explain("quiet") })

		for n := 1; n <= o.deploys; n++ {
			w.deployQuiet(ctx, n)
			w.logf("deploy %d of %d is done", n, o.deploys)
			w.insertUntil(ctx, o.span*time.Duration(n)/time.Duration(o.deploys))
		}
		w.insertUntil(ctx, w.seen.now()+o.limits.Message) // a message about the last deploy may still come

		summary := w.judgeQuiet()
		w.logf("%s; the site breaks now, to show that a message would have arrived", summary)
		w.must(w.seen.visitor.BreakSite(ctx))
		fmt.Fprintf(out, "quiet run passed: %s\nthen %s\n", summary, outage.Summary(outage.Distinct(w.seen.visitor.Outages())))
		return nil
	})
}

// deployQuiet deploys the nth version of the application.
func (w *world) deployQuiet(ctx context.Context, n int) {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()

	h := w.hosts[0]
	stdout, stderr, code := h.RunInput(ctx, quietFile, "env", "PASSWORD="+postgres.Password,
		"SITE_SCRIPT="+visitor.SiteScript, "SITE_ROUTE="+visitor.SiteRoute,
		fmt.Sprint("DB_VERSION=", n/dbEvery), fmt.Sprint("SITE_VERSION=", n-n/dbEvery),
		h.binary, "deploy", "-f", "-")
	if code != 0 {
		w.tb.Fatalf("deploy %d: exit %d: %s%s", n, code, stdout, stderr)
	}
}

// insertUntil inserts a row through each host every second.
func (w *world) insertUntil(ctx context.Context, end time.Duration) {
	for ; w.seen.now() < end; pause(ctx, time.Second) {
		w.must(ctx.Err())
		for _, h := range w.hosts {
			w.seen.visit(ctx, db, h)
		}
	}
}

// judgeQuiet fails the run on any message or outage, and otherwise sums it up.
func (w *world) judgeQuiet() string {
	seen := w.seen.visitor.History()
	if len(seen.Messages) > 0 {
		w.tb.Fatalf("false alarm: %+v", seen.Messages)
	}
	if outages := w.seen.visitor.Outages(); len(outages) > 0 {
		w.tb.Fatalf("an outage without a fault: %s failed from %v to %v", outages[0].Target, outages[0].First, outages[0].Last)
	}

	failed := 0
	for _, v := range seen.Visits {
		if v.Failed {
			failed++
		}
	}
	return fmt.Sprintf("no message in %v, with %d deploys and %d requests, of which %d failed",
		w.seen.now().Round(time.Second), w.deploys, len(seen.Visits), failed)
}
