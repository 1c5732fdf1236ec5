package bake

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// These images declare the VOLUME, USER, STOPSIGNAL and HEALTHCHECK of the official ones, since minictl acts on all four. None
// of the official ones has a USER or a HEALTHCHECK.

// postgresScript is as unforgiving as the official image's entry point. It makes a database if it finds none, so an empty volume goes
// unnoticed. It does so in place, and a temporary server without a TCP port then runs the files in /docker-entrypoint-initdb.d. A start
// that finds PG_VERSION skips all that, even if the first start was interrupted. It starts as root and changes to the user postgres.
const postgresScript = `#!/bin/sh
set -e
bin=$(echo /usr/lib/postgresql/*/bin)
options='-k /tmp -c shared_buffers=16MB -c jit=off'
cd /var/lib/postgresql
export POSTGRES_PASSWORD="${POSTGRES_PASSWORD:-$(cat "$POSTGRES_PASSWORD_FILE")}"
[ -n "$POSTGRES_PASSWORD" ]
[ "$(id -u)" != 0 ] || exec su -p -s /bin/sh postgres -- "$0" "$@"
if [ ! -s data/PG_VERSION ]; then
	echo "$POSTGRES_PASSWORD" >/tmp/password
	$bin/initdb -D data --pwfile /tmp/password --auth-local trust --auth-host md5 --no-locale --encoding UTF8 --wal-segsize 1 --no-sync
	echo 'host all all all md5' >>data/pg_hba.conf

	$bin/postgres -D /var/lib/postgresql/data $options "$@" -h '' &
	temporary=$!
	until $bin/pg_isready -q -h /tmp; do
		kill -0 $temporary
		sleep 0.1
	done
	for file in /docker-entrypoint-initdb.d/*; do
		case $file in
		*.sh) . "$file" ;;
		*.sql) $bin/psql -h /tmp -U postgres -v ON_ERROR_STOP=1 -f "$file" ;;
		esac
	done
	kill -INT $temporary
	wait $temporary
fi
exec $bin/postgres -D data -h '*' $options "$@"
`

// Postgres builds postgres:latest from Debian's packages, on top of busybox. Its data is in /var/lib/postgresql, and
// the password of the user postgres in POSTGRES_PASSWORD, or the file that POSTGRES_PASSWORD_FILE names. As in the
// official image, a client in the same container needs none.
func Postgres(ctx context.Context, base Image) (Image, error) {
	const lib, share = "usr/lib/postgresql/*/", "usr/share/postgresql/*/"
	patterns := []string{
		lib + "bin/postgres", lib + "bin/initdb", lib + "lib/plpgsql.so", lib + "lib/dict_snowball.so",
		share + "*.*", share + "extension/plpgsql*", share + "timezonesets/Default", share + "tsearch_data/*.stop",
		lib + "lib/amcheck.so", share + "extension/amcheck*", lib + "bin/pg_dump", lib + "bin/pg_restore", lib + "bin/psql",
		lib + "bin/pg_isready",
	}
	layer, err := fromDebian(ctx, "postgresql", patterns,
		File{Path: "etc/passwd", Mode: 0o644, Body: []byte(passwd + "postgres:x:999:999::/var/lib/postgresql:/bin/sh\n")},
		File{Path: "usr/bin/postgres", Mode: 0o755, Body: []byte(postgresScript)},
		client("pg_dump"), client("pg_restore"), client("psql"), client("pg_isready"),
		File{Path: "usr/share/zoneinfo/UTC", Mode: 0o644, Body: zoneUTC()},
		File{Path: "var/lib/postgresql/", Mode: 0o1777})
	if err != nil {
		return Image{}, fmt.Errorf("bake postgres: %w", err)
	}

	img := server(base, "postgres", layer)
	img.Config.Volumes = map[string]struct{}{"/var/lib/postgresql": {}}
	img.Config.StopSignal = "SIGINT" // on SIGTERM it would wait for its clients
	return img, nil
}

// zoneUTC returns a TZif file (RFC 8536) with one type of local time and no transitions.
func zoneUTC() []byte {
	const unusedAndZeroCounts, zeroOffset = 32, 6
	oneTypeFourCharacters := []byte{0, 0, 0, 1, 0, 0, 0, 4}
	return slices.Concat([]byte("TZif"), make([]byte, unusedAndZeroCounts), oneTypeFourCharacters, make([]byte, zeroOffset), []byte("UTC\x00"))
}

// client puts one of PostgreSQL's programs on the PATH.
func client(name string) File {
	script := "#!/bin/sh\nPGHOST=${PGHOST:-/tmp} exec /usr/lib/postgresql/*/bin/" + name + ` "$@"` + "\n"
	return File{Path: "usr/bin/" + name, Mode: 0o755, Body: []byte(script)}
}

// Redis builds redis-server:latest from Debian's packages, on top of busybox.
func Redis(ctx context.Context, base Image) (Image, error) {
	layer, err := fromDebian(ctx, "redis-server", []string{"usr/bin/redis-server", "usr/bin/redis-check-aof"})
	if err != nil {
		return Image{}, fmt.Errorf("bake redis-server: %w", err)
	}

	img := server(base, "redis-server", layer)
	img.Config.Volumes = map[string]struct{}{"/data": {}}
	img.Config.WorkingDir = "/data"
	return img, nil
}

// SQLite builds sqlite3:latest from Debian's packages, on top of busybox.
func SQLite(ctx context.Context, base Image) (Image, error) {
	layer, err := fromDebian(ctx, "sqlite3", []string{"usr/bin/sqlite3"})
	if err != nil {
		return Image{}, fmt.Errorf("bake sqlite3: %w", err)
	}
	return server(base, "sqlite3", layer), nil
}

const nginxConf = `daemon off;
user www-data;
error_log stderr;
events {}
http {
	access_log off;
	server { listen 80; root /var/www; }
}
`

// Nginx builds nginx:latest from Debian's packages, on top of busybox. It serves /var/www on port 80.
func Nginx(ctx context.Context, base Image) (Image, error) {
	layer, err := fromDebian(ctx, "nginx", []string{"usr/sbin/nginx"},
		File{Path: "etc/nginx/nginx.conf", Mode: 0o644, Body: []byte(nginxConf)},
		File{Path: "var/lib/nginx/", Mode: 0o755},
		File{Path: "var/log/nginx/", Mode: 0o755})
	if err != nil {
		return Image{}, fmt.Errorf("bake nginx: %w", err)
	}

	img := server(base, "nginx", layer)
	img.Config.StopSignal = "SIGQUIT"
	return img, nil
}

// Program builds an image that is named after a program, and has it as its entry point. The program may need only the C library.
func Program(ctx context.Context, base Image, file string) (Image, error) {
	body, err := os.ReadFile(file)
	if err != nil {
		return Image{}, err
	}

	name := filepath.Base(file)
	program := File{Path: "usr/bin/" + name, Mode: 0o755, Body: body}
	var layer []byte
	if static(file) {
		layer, err = Layer([]File{{Path: "usr/", Mode: 0o755}, {Path: "usr/bin/", Mode: 0o755}, program})
	} else {
		layer, err = fromDebian(ctx, "libc6", nil, program)
	}
	if err != nil {
		return Image{}, fmt.Errorf("bake %s: %w", name, err)
	}

	img := server(base, name, layer)
	img.Config.Entrypoint, img.Config.Cmd = img.Config.Cmd, nil
	return img, nil
}

// server returns base with one more layer, named after the program that it runs.
func server(base Image, program string, layer []byte) Image {
	base.Names = []string{program + ":latest"}
	base.Layers = append(slices.Clone(base.Layers), layer)
	base.Config.Cmd = []string{program}
	return base
}
