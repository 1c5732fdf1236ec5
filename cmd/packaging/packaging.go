// Package packaging holds what the packages are made of. Its Go part lets the client set a host up with the same files.
package packaging

import "embed"

// Files are the systemd units, the rules for network managers, the alerts and the dashboard, and the scripts of the Debian package.
//
//go:embed *.service *.socket *.network *.rules minictl.rules.yml grafana.json debian/postinst debian/postrm debian/prerm
var Files embed.FS
