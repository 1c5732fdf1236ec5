package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/testing/bench/report"
	"github.com/minictl/minictl/testing/lab"
)

const (
	postgresImage = "bin/images/servers/postgres.tar"
	queryRounds   = 10
	queriesARound = 3000
	// ratioQueries is the target against a release that spreads a project's services.
	ratioQueries = 5

	smallProjects      = 9
	targetProjectsHurt = smallProjects / trioSize
)

// projectCluster is an encrypted cluster of three hosts, on which a deploy places services as it likes.
type projectCluster struct {
	*engine // the first
	engines []*engine
	dir     string // has the projects' folders
	values  report.Sample
}

// onProjectClusters runs measure on such a cluster of minictl, and one of the other minictl if there is one. It adds their values to figure.
func (b *bench) onProjectClusters(image string, figure report.Figure, measure func([]*projectCluster) error) error {
	dir, err := os.MkdirTemp("", "bench-projects")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	starters := []starter{startCluster}
	if b.table.Sibling {
		starters = append(starters, b.startPeer)
	}

	var clusters []*projectCluster
	for _, start := range starters {
		l := lab.New(b)
		defer l.Close()
		engines, err := start(l.Host("host1"), l.Host("host2"), l.Host("host3"))
		if err != nil {
			return err
		}

		c := &projectCluster{engine: engines[0], engines: engines, dir: dir}
		if _, err := c.run("cluster", "update", "--encrypt"); err != nil {
			return err
		}
		if _, err := c.run("load", "-q", "-i", image); err != nil {
			return err
		}
		clusters = append(clusters, c)
	}
	if err := measure(clusters); err != nil {
		return err
	}

	figure.Values = clusters[0].values
	if len(clusters) > 1 {
		figure.Peer, figure.Against = clusters[1].values, otherName
	}
	b.table.Add(figure)
	return nil
}

// deploy deploys a project, and returns the hosts of its replicas.
func (c *projectCluster) deploy(name, file string) (hosts []string, err error) {
	dir := filepath.Join(c.dir, name)
	if err := writeFiles(dir, map[string]string{"compose.yaml": file}); err != nil {
		return nil, err
	}
	if _, err := c.up(dir); err != nil {
		return nil, err
	}

	tasks, err := c.run("stack", "ps", name, "--filter", "desired-state=running", "--format", "{{.Node}}")
	return slices.Compact(slices.Sorted(strings.FieldsSeq(tasks.out))), err
}

// projectQueries measures the queries a second that an application gets from its PostgreSQL on one connection, one after the other.
func (b *bench) projectQueries() error {
	const file = `
services:
  db:
    image: postgres
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1h, start_period: 5m, start_interval: 1s}
  app:
    image: postgres
    init: true
    entrypoint: [sleep, inf]
    depends_on: {db: {condition: service_healthy}}
volumes: {data: {}}
`
	figure := report.Figure{
		What:   "Single queries from an application to its PostgreSQL, as a deploy places them on three encrypted hosts",
		Format: "%.0f /s", More: true, Ratio: ratioQueries,
	}
	return b.onProjectClusters(postgresImage, figure, func(clusters []*projectCluster) error {
		for _, c := range clusters {
			hosts, err := c.deploy("shop", file)
			if err != nil {
				return err
			}
			b.Logf("%s runs the project on %s", c.name, strings.Join(hosts, " and "))
		}
		err := report.Rounds(b.rounds(queryRounds), clusters, func(c *projectCluster) error {
			return c.measureQueries("shop_app", "db", &c.values)
		})
		if err != nil {
			return err
		}
		return b.compareWithLoopback(clusters[0])
	})
}

// compareWithLoopback shows what is left to gain: no placement beats a client in the database's own container.
func (b *bench) compareWithLoopback(c *projectCluster) error {
	figure := report.Figure{What: "Such queries, beside those within PostgreSQL's container", Format: "%.0f /s", More: true, Against: "loopback"}
	sides := []func() error{
		func() error { return c.measureQueries("shop_app", "db", &figure.Values) },
		func() error { return c.measureQueries("shop_db", "127.0.0.1", &figure.Peer) },
	}
	if err := report.Rounds(b.rounds(queryRounds), sides, func(measure func() error) error { return measure() }); err != nil {
		return err
	}
	b.table.Add(figure)
	return nil
}

// measureQueries adds the queries a second from a service to a server. It goes by the server's clock at the first query and the last.
func (c *projectCluster) measureQueries(client, server string, rates *report.Sample) error {
	const now = "select extract(epoch from clock_timestamp());"
	script := fmt.Sprintf("{ echo '%s'; yes 'select 1;' | head -n %d; echo '%[1]s'; } >/tmp/queries && "+
		"PGPASSWORD=secret psql -h %[3]s -U postgres -At -v ON_ERROR_STOP=1 -f /tmp/queries -o /tmp/rows && sed -n '1p;$p' /tmp/rows",
		now, queriesARound-1, server)
	result, err := c.onHost("service", "exec", client, "sh", "-c", script)
	if err != nil {
		return err
	}

	var began, ended float64
	if _, err := fmt.Sscan(result.out, &began, &ended); err != nil {
		return fmt.Errorf("read the times of the queries from %q: %w", result.out, err)
	}
	*rates = append(*rates, queriesARound/(ended-began))
	return nil
}

// projectLoss deploys small projects at the same time, and counts for each host those that have a replica there. Each service has only
// that one, so the host's death would interrupt it.
func (b *bench) projectLoss() error {
	const file = `
x-server: &server {image: busybox, command: httpd -f, init: true, restart: always}
services: {web: *server, cache: *server, db: {<<: *server, volumes: ["data:/data"]}}
volumes: {data: {}}
`
	figure := report.Figure{
		What:   fmt.Sprintf("Of %d projects with single replicas on three hosts, those that have one on a given host", smallProjects),
		Format: "%.0f", Target: targetProjectsHurt, Always: true,
	}
	return b.onProjectClusters(busybox, figure, func(clusters []*projectCluster) error {
		for _, c := range clusters {
			hostsOfProjects := make([][]string, smallProjects)
			var deploys errgroup.Group
			for i := range smallProjects {
				deploys.Go(func() (err error) {
					hostsOfProjects[i], err = c.deploy("project"+strconv.Itoa(i+1), file)
					return err
				})
			}
			if err := deploys.Wait(); err != nil {
				return err
			}

			for _, e := range c.engines {
				hurt := slices.DeleteFunc(slices.Clone(hostsOfProjects), func(hosts []string) bool { return !slices.Contains(hosts, e.host.Name()) })
				c.values = append(c.values, float64(len(hurt)))
			}
		}
		return nil
	})
}
