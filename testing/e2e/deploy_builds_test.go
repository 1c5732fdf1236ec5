package e2e

import (
	"crypto/rand"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

func TestBuildsProceedTogether(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	h, _ := pair(t, lab.New(t))
	p := newAppFolder(t, "shop")

	p.write("compose.yaml", `
services:
  web: {build: {args: {ME: web, OTHER: api}}, network_mode: none, scale: 0}
  api: {build: {args: {ME: api, OTHER: web}}, network_mode: none, scale: 0}
`)
	// Each build's step ends only once the other's has begun.
	const dockerfile = `FROM busybox
COPY large /
ARG ME OTHER
RUN --network=none --mount=type=cache,target=/c touch /c/$ME.ROUND; timeout 60 sh -c "until [ -e /c/$OTHER.ROUND ]; do sleep .1; done"
`
	round := func(name, lastSteps string) {
		p.write("Dockerfile", strings.ReplaceAll(dockerfile, "ROUND", name)+lastSteps)
	}
	p.write("large", strings.Repeat(rand.Text(), 100_000))

	round("deploy", "")
	out := p.run(h, 0, "minictl deploy")
	wantMatch(t, "web's steps", out, `\[shop_web stage-0 3/3\] RUN`)
	wantMatch(t, "api's steps", out, `\[shop_api stage-0 3/3\] RUN`)
	if sent := regexp.MustCompile(`transferring context: [\d.]+MB.* done`).FindAllString(out, -1); len(sent) != 1 {
		t.Errorf("the context was sent %d times:\n%s", len(sent), out)
	}

	round("compose", "")
	p.run(h, 0, "minictl compose build")

	round("killed", "RUN --network=none --mount=type=cache,target=/c [ $ME = web -o -e /c/tried ] || { touch /c/tried; exit 137; }\n")
	wantMatch(t, "a killed step", p.run(h, 0, "minictl deploy"), `shop_api was killed.*building it alone`)

	round("failed", "RUN --network=none [ $ME = web ]\n")
	wantMatch(t, "a failed step", p.run(h, 1, "minictl deploy"), `(?s)>>> RUN.*service shop_api: build shop-api.*exit code: 1`)
}
