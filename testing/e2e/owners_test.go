package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

const ownedFile = `
name: %s
services:
  web:
    image: busybox
    command: httpd -f -h /data
    x-routes: ["http://${DOMAIN}:80"]
    volumes: ["data:/data", /anonymous, "./uploads:/uploads"]
    init: true
    restart: always
    deploy: {update_config: {monitor: 1ms}}
volumes: {data: {}}
`

// TestProjectKeepsWhatIsItsOwn lets a neighbour take from a project, and then renames the project as the refusals advise.
func TestProjectKeepsWhatIsItsOwn(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(ownedFile, "shop"))
	p.write("uploads/seed", "")
	p.run(h1, 0, "minictl env set DOMAIN=shop.test && minictl deploy --home host2 && minictl stack protect")
	const files = "/data/row /anonymous/row /uploads/row"
	p.run(h1, 0, "minictl compose exec -T web sh -c 'echo order | tee "+files+"'")

	acme := newAppFolder(t, "acme")
	const neighbour = `{services: {web: {image: busybox, command: httpd -f, ` + quickService + `, x-routes: [%s]}},
  networks: {default: {%s}}}`
	acme.write("compose.yaml", fmt.Sprintf(neighbour, "", "name: shop_default"))
	wantMatch(t, "a network", acme.run(h1, 1, "minictl deploy"), `(?s)network shop_default belongs to stack shop.*--confirm shop`)
	wantMatch(t, "stack deploy", acme.run(h1, 1, "minictl stack deploy -c compose.yaml acme"), `network shop_default belongs to stack shop`)
	acme.write("compose.yaml", fmt.Sprintf(neighbour, `"http://shop.test/login:80"`, "name: shop_default, external: true"))
	for _, line := range []string{"deploy --confirm acme", "service create --route http://shop.test/login:80 busybox"} {
		wantMatch(t, line, acme.run(h1, 1, "minictl "+line), `(?s)take shop.test/login.* belongs to stack shop.*--confirm shop`)
	}
	acme.run(h1, 0, "minictl deploy --confirm shop && minictl deploy --force-recreate && minictl compose down")
	p.run(h1, 0, "DOMAIN=staging.test minictl deploy -p staging --dry-run")

	// follow types the commands of a rename's refusal, on a laptop that talks to the host without the data.
	laptop := l.Client("laptop")
	remote := "export PATH=" + sshd.Start(t, l, h1, "2222") + `:"$PATH" DOCKER_CONFIG=` + t.TempDir() +
		" MINICTL_HOST=ssh://root@" + h1.Addr().String() + ":2222; "
	follow := func(deploy, name string) {
		t.Helper()
		refusal := p.run(laptop, 1, remote+deploy)
		typeCommands := func(advice string) {
			for _, command := range regexp.MustCompile(`(?m)^ +minictl .*`).FindAllString(advice, -1) {
				p.run(laptop, 0, remote+command)
			}
		}
		before, after, _ := strings.Cut(refusal, "after that deploy")
		typeCommands(before)
		t.Log(refusal, p.run(laptop, 0, remote+deploy))
		typeCommands(after)
		if got := h1.MustMinictl(strings.Fields("service exec " + name + "_web cat " + files)...); got != "order\norder\norder\n" {
			t.Fatalf("%s has the data %q, after\n%s", name, got, refusal)
		}
	}
	p.write("compose.yaml", fmt.Sprintf(ownedFile, "store"))
	follow("DOMAIN=shop.test minictl deploy", "store")
	wantMatch(t, "the site", p.run(h2, 0, curlShop+"/row"), `^order\n 200$`)

	p.run(laptop, 1, remote+"minictl compose down") // the protection has come along
	p.run(laptop, 0, remote+"minictl compose down --confirm store")
	const market = "DOMAIN=shop.test minictl deploy -p market"
	wantMatch(t, "a second instance", p.run(laptop, 0, remote+market+" --confirm market --dry-run"), `market_data \(empty\)`)
	follow(market, "market")
}
