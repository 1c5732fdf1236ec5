package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestSharedProjectKnowsItsUsers restarts, breaks and removes a database that another project's site needs.
func TestSharedProjectKnowsItsUsers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	const common = `image: busybox, init: true, restart: always, deploy: {update_config: {monitor: 500ms}, rollback_config: {monitor: 500ms}}`
	shared, shop := newAppFolder(t, "shared"), newAppFolder(t, "shop")
	deployShared := func(code int, port, more string) string {
		shared.write("compose.yaml", `services: {db: {`+common+more+`, command: "sh -c 'echo 200 > index.html; exec httpd -f -p `+port+`'"}}
networks: {default: {name: data}}`)
		return shared.run(h, code, "minictl deploy")
	}
	deployShared(0, "80", "")
	shop.write("serve", statusServer("wget -qO- db || echo 500"))
	shop.write("compose.yaml", `services:
  web: {`+common+`, command: sh /serve, volumes: ["./serve:/serve:ro"], x-routes: ["http://`+shopName+`:8000"]}
networks: {default: {name: data, external: true}}`)
	shop.run(h, 0, "minictl deploy")
	wantMatch(t, "at first", frontPageStatus(h), "^200$")

	wantMatch(t, "a restart", deployShared(0, "80", ", pid: host"), `it gets root on its host, through pid: host\n`)
	wantMatch(t, "another port", deployShared(1, "81", ""), `(?s)shop uses shared, and \S+ answered before.*--confirm shop.*was rolled back`)
	wantMatch(t, "after the rollback", frontPageStatus(h), "^200$")

	const named, kept = `shared_db would be removed, and is used by shop`, `Network data  Kept: used by shop`
	dryRun := shared.run(h, 0, "minictl compose down --dry-run")
	wantMatch(t, "dry run", dryRun, `(?s)`+kept+`.*`+named)
	for _, removal := range []string{"compose down", "stack rm shared"} {
		wantMatch(t, removal, shared.run(h, 1, "minictl "+removal), `(?s)`+named+`.*--confirm shop`)
	}
	wantMatch(t, "after the refusals", frontPageStatus(h), "^200$")
	wantMatch(t, "confirmed", shared.run(h, 0, "minictl stack rm --confirm shop shared"), kept)

	deployShared(0, "80", "")
	wantMatch(t, "both", shared.run(h, 0, "minictl stack rm shared shop"), `Network data  Removed`)
}
