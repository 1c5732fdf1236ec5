package bake

import (
	"context"
	"fmt"
)

// The images in this file have the VOLUME, USER and STOPSIGNAL of the official images. None of those has a HEALTHCHECK.

// wordPressScript copies WordPress into an empty volume, as the official image does.
const wordPressScript = `#!/bin/sh
set -e
cd /var/www/html
if [ ! -e index.php ]; then
	cp -a /usr/share/wordpress/. .
	chown -R www-data wp-content
fi
printf 'extension=%s\n' ctype mysqlnd mysqli >/tmp/php.ini
echo zend_extension=opcache >>/tmp/php.ini
export PHP_MODULE=$(echo /usr/lib/apache2/modules/libphp*.so)
exec apache2 -DFOREGROUND
`

const apacheConf = `LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule dir_module /usr/lib/apache2/modules/mod_dir.so
LoadModule php_module ${PHP_MODULE}
PHPIniDir /tmp
ServerName localhost
Listen 80
User www-data
Group www-data
DefaultRuntimeDir /tmp
PidFile /tmp/apache2.pid
ErrorLog /dev/stderr
DocumentRoot /var/www/html
DirectoryIndex index.php
FallbackResource /index.php
<FilesMatch \.php$>
	SetHandler application/x-httpd-php
</FilesMatch>
`

// wordPressConf is read by Debian's wp-config.php. It also keeps WordPress from looking for updates.
const wordPressConf = `<?php
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
	define($name, getenv("WORDPRESS_$name"));
}
define('WP_CONTENT_DIR', '/var/www/html/wp-content');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
`

// WordPress builds wordpress:latest, with Apache on port 80. It reads WORDPRESS_DB_HOST, _NAME, _USER and _PASSWORD.
func WordPress(ctx context.Context, base Image) (Image, error) {
	layer, err := wholePackages(ctx, []string{"wordpress", "wordpress-theme-twentytwentythree"},
		File{Path: "usr/bin/wordpress", Mode: 0o755, Body: []byte(wordPressScript)},
		File{Path: "etc/apache2/apache2.conf", Mode: 0o644, Body: []byte(apacheConf)},
		File{Path: "etc/wordpress/config-default.php", Mode: 0o644, Body: []byte(wordPressConf)})
	if err != nil {
		return Image{}, fmt.Errorf("bake wordpress: %w", err)
	}

	img := server(base, "wordpress", layer)
	img.Config.Volumes = map[string]struct{}{"/var/www/html": {}}
	img.Config.StopSignal = "SIGWINCH"
	return img, nil
}

// mariaDBScript sets a database up only at its first start, like postgresScript. An interrupted first start is not repeated.
const mariaDBScript = `#!/bin/sh
set -e
options='--no-defaults --user=mysql --datadir=/var/lib/mysql --skip-name-resolve --innodb-log-file-size=8M --innodb-buffer-pool-size=32M'
mkdir -p /run/mysqld
chown mysql /run/mysqld /var/lib/mysql
if [ ! -d /var/lib/mysql/mysql ]; then
	mariadb-install-db $options --skip-test-db

	mariadbd $options --skip-networking &
	temporary=$!
	until mariadb --no-defaults -e 'SELECT 1' >/dev/null 2>&1; do
		kill -0 $temporary
		sleep 0.1
	done
	mariadb --no-defaults <<END
CREATE DATABASE $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
END
	for file in /docker-entrypoint-initdb.d/*; do
		case $file in
		*.sh) . "$file" ;;
		*.sql) mariadb --no-defaults "$MARIADB_DATABASE" <"$file" ;;
		esac
	done
	kill $temporary
	wait $temporary
fi
exec mariadbd $options
`

// MariaDB builds mariadb:latest. It creates MARIADB_DATABASE for MARIADB_USER with MARIADB_PASSWORD.
func MariaDB(ctx context.Context, base Image) (Image, error) {
	layer, err := wholePackages(ctx, []string{"mariadb-server-core", "mariadb-client-core"},
		File{Path: "etc/passwd", Mode: 0o644, Body: []byte(passwd + "mysql:x:999:999::/var/lib/mysql:/bin/false\n")},
		File{Path: "usr/bin/start-mariadb", Mode: 0o755, Body: []byte(mariaDBScript)})
	if err != nil {
		return Image{}, fmt.Errorf("bake mariadb: %w", err)
	}

	img := server(base, "mariadb", layer)
	img.Config.Cmd = []string{"start-mariadb"}
	img.Config.Volumes = map[string]struct{}{"/var/lib/mysql": {}}
	return img, nil
}

// rabbitMQScript leaves the node's name at RabbitMQ's default, as the official image does. That is rabbit@ and the host name, and
// names the node's directory in the volume. As in that image, the user guest may connect from anywhere.
const rabbitMQScript = `#!/bin/sh
set -e
export HOME=/var/lib/rabbitmq RABBITMQ_LOGS=- RABBITMQ_CONFIG_FILE=/tmp/rabbitmq.conf LANG=C.UTF-8
echo 'loopback_users.guest = false' >$RABBITMQ_CONFIG_FILE
chown -R rabbitmq $HOME /var/log/rabbitmq
cd $HOME
exec su -p -s /bin/sh rabbitmq -c 'exec /usr/lib/rabbitmq/bin/rabbitmq-server'
`

// RabbitMQ builds rabbitmq:latest, with its data in /var/lib/rabbitmq. It also has Python's client, pika.
func RabbitMQ(ctx context.Context, base Image) (Image, error) {
	layer, err := wholePackages(ctx, []string{"rabbitmq-server", "python3-pika"},
		File{Path: "etc/passwd", Mode: 0o644, Body: []byte(passwd + "rabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh\n")},
		File{Path: "usr/bin/start-rabbitmq", Mode: 0o755, Body: []byte(rabbitMQScript)})
	if err != nil {
		return Image{}, fmt.Errorf("bake rabbitmq: %w", err)
	}

	img := server(base, "rabbitmq", layer)
	img.Config.Cmd = []string{"start-rabbitmq"}
	img.Config.Volumes = map[string]struct{}{"/var/lib/rabbitmq": {}}
	return img, nil
}

// Python builds python3:latest, with gunicorn, aiohttp, and Socket.IO's server and client.
func Python(ctx context.Context, base Image) (Image, error) {
	layer, err := wholePackages(ctx, []string{"gunicorn", "python3-aiohttp", "python3-socketio"})
	if err != nil {
		return Image{}, fmt.Errorf("bake python3: %w", err)
	}
	return server(base, "python3", layer), nil
}

// HAProxy builds haproxy:latest, without a configuration.
func HAProxy(ctx context.Context, base Image) (Image, error) {
	layer, err := fromDebian(ctx, "haproxy", []string{"usr/sbin/haproxy"},
		File{Path: "etc/passwd", Mode: 0o644, Body: []byte(passwd + "haproxy:x:99:99::/var/lib/haproxy:/bin/false\n")})
	if err != nil {
		return Image{}, fmt.Errorf("bake haproxy: %w", err)
	}

	img := server(base, "haproxy", layer)
	img.Config.User = "haproxy"
	img.Config.StopSignal = "SIGUSR1"
	return img, nil
}

// Patroni builds patroni:latest, which stands in for the Dockerfile of docs/failover.md. It also has Redis, and Python's libraries for Redis and gRPC.
func Patroni(ctx context.Context, base Image) (Image, error) {
	packages, err := wholePackages(ctx, []string{"patroni", "python3-etcd", "postgresql", "etcd-server", "redis-server", "python3-redis", "python3-grpcio"})
	if err != nil {
		return Image{}, fmt.Errorf("bake patroni: %w", err)
	}
	user, err := Layer([]File{
		{Path: "data/", Mode: 0o1777},
		{Path: "etc/", Mode: 0o755},
		{Path: "etc/passwd", Mode: 0o644, Body: []byte(passwd + "postgres:x:999:999::/data:/bin/sh\n")},
	})

	img := server(base, "patroni", packages)
	img.Layers = append(img.Layers, user)
	img.Config.User = "postgres"
	return img, err
}

// Django builds django:latest, which stands in for the base image of the example shop. It has Debian's builds of the shop's libraries,
// and a pip that only compiles them.
func Django(ctx context.Context, base Image) (Image, error) {
	packages, err := wholePackages(ctx, []string{"gunicorn", "python3-django", "python3-psycopg2", "python3-rq"})
	if err != nil {
		return Image{}, fmt.Errorf("bake django: %w", err)
	}
	pip, err := Layer([]File{{Path: "usr/bin/pip", Mode: 0o755, Body: []byte("#!/bin/sh\nexec python3 -m compileall -q /usr/lib/python3*\n")}})

	img := server(base, "django", packages)
	img.Layers = append(img.Layers, pip)
	return img, err
}
