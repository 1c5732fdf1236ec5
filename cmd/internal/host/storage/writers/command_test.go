package writers

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/shlex"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/runtime/container"
)

// imageFiles has entrypoints of the kinds that the official images use, and scripts as users add them.
var imageFiles = map[string]string{
	"/usr/local/bin/pg-entry": `#!/usr/bin/env bash
first_start() { pg_ctl -D "$PGDATA" -w start; }
main() {
	[[ $1 == -* ]] && set -- postgres "$@"
	if [[ $1 == postgres ]]; then
		(( UID )) || exec gosu postgres "$BASH_SOURCE" "$@"
		first_start
	fi
	exec "$@"
}
main "$@"`,
	"/usr/local/bin/redis-entry": "#!/bin/sh\ncase $1 in -*|*.conf) set -- redis-server \"$@\";; esac\nexec \"$@\"",
	"/start.sh":                  "#!/bin/sh\nbin=$(ls -d /opt/*)\nexport PGDATA=${DIR:-/own}\nsleep 60\nexec $bin/postgres",
	"/outer.sh":                  "#!/bin/bash\nupdate-certs\nexec pg-entry \"$@\"",
	"/backup.sh":                 "#!/bin/sh\n# postgres must run\ncat <<END\npostgres\nEND\npg_dump -U postgres postgres",
	"/verbs.sh":                  "#!/bin/sh\ncase ${1:-serve} in serve) postgres;; dump) pg_dump;; esac",
	"/wait.sh":                   "#!/bin/bash\nrest=(\"${@:3}\")\nexec \"${rest[@]}\"",
	"/loop.sh":                   "#!/bin/sh\n/loop.sh $@ $@; /loop.sh $@ $@; /loop.sh $@ $@",
}

func readImage(path string) []byte { return []byte(imageFiles[path]) }

func specOf(commandLine string, env ...string) *container.Spec {
	args, _ := shlex.Split(commandLine)
	return &container.Spec{Config: &mobycontainer.Config{Cmd: args, Env: env, Labels: map[string]string{}}}
}

func TestWhichServerACommandLineStarts(t *testing.T) {
	for want, commandLines := range map[string][]string{
		"PostgreSQL /pg": {
			"postgres", "pg-entry postgres", "pg-entry -c fsync=off", "/outer.sh postgres", "/outer.sh -N 5", "/verbs.sh",
			"pg-entry gosu postgres /usr/lib/postgresql/17/bin/postgres", "tini -s -- pg-entry postgres", "/wait.sh nfs:2049 -- postgres",
			`pg-entry bash -euo pipefail -c 'chmod 600 key && exec pg-entry postgres'`, `su - postgres -c 'pg_ctl -D "$PGDATA" start'`,
			`sh -c 'trap "kill $!" INT; postgres & wait'`, `sh -c 'exec "$@"' sh postgres`, "sudo -u postgres nice -n 5 postgres",
		},
		"PostgreSQL /own": {
			"/start.sh", "pg-entry sh start.sh", "pg-entry -D /own", "postgres -D/own/", "env PGDATA=/own postgres",
			"postgres -c data_directory=/own",
		},
		"MySQL or MariaDB /my": {"unreadable-entrypoint.py mariadbd --datadir=/my", "mysqld_safe --datadir /my"},
		"MongoDB":              {"numactl --interleave=all mongod --auth"},
		"Redis":                {"redis-entry /etc/redis.conf", "redis-entry --appendonly yes", "valkey-server"},
		"": {
			"", "pg-entry psql -U postgres postgres", "pg-entry gosu postgres psql", "pg-entry bash", "pg-entry postgres --version",
			"pg-entry --help", "pg-entry /backup.sh", "/outer.sh psql", "/verbs.sh dump", "su postgres", "runuser -u postgres -- psql",
			"runuser postgres -c psql", "pg_ctl status", `sh -c 'chown postgres /pg; command -v postgres'`, "/loop.sh a",
			"redis-entry redis-cli -h redis-server", "redis-entry s.conf --sentinel",
		},
	} {
		for _, commandLine := range commandLines {
			var servers []string
			for _, c := range Commands(specOf(commandLine, "PGDATA=/pg"), readImage) {
				if db := databaseOf(c.program()); c.isDatabase() {
					servers = append(servers, strings.TrimSpace(db.name+" "+db.statedDir(c)))
				}
			}
			if got := strings.Join(slices.Compact(servers), ", "); got != want {
				t.Errorf("%s starts %q, want %q", commandLine, got, want)
			}
		}
	}
}

func FuzzCommands(f *testing.F) {
	for _, text := range imageFiles {
		f.Add("/start.sh -c a", text)
	}
	f.Add("sh -c", "#!/bin/sh\n"+strings.Repeat("(", 1000))

	f.Fuzz(func(t *testing.T, commandLine, text string) {
		found := Commands(specOf(commandLine), func(string) []byte { return []byte(text) })
		if len(found) > maxCommands {
			t.Fatalf("%d commands", len(found))
		}
		for _, c := range found {
			if len(signature(c.Args, nil)) == 0 || len(options(c.Args)) > len(c.Args) {
				t.Fatalf("invalid command %q", c.Args)
			}
		}
	})
}
