package object

import (
	"strings"
	"testing"
	"time"
)

func TestStopDelay(t *testing.T) {
	const port = "traefik.http.services.web.loadbalancer.server.port=80 "
	for text, want := range map[string]time.Duration{
		"":                                   0,
		"com.docker.stack.namespace=traefik": 0,
		port:                                 20 * time.Second,
		port + "traefik.enable=true":         20 * time.Second,
		port + "traefik.swarm.lbswarm=false": 20 * time.Second,
		port + "traefik.enable=false":        0,
		port + "traefik.swarm.lbswarm=true":  0,
		port + "traefik.docker.LBSwarm=True": 0,
		port + "io.minictl.stop-delay=0":     0,
		"io.minictl.stop-delay=1m":           time.Minute,
	} {
		labels := map[string]string{}
		for label := range strings.FieldsSeq(text) {
			key, value, _ := strings.Cut(label, "=")
			labels[key] = value
		}
		if got, err := StopDelay(labels); got != want || err != nil {
			t.Errorf("%s: %v, %v; want %v", text, got, err, want)
		}
	}

	for _, bad := range []string{"", "30", "-1s", "long"} {
		if _, err := StopDelay(map[string]string{LabelStopDelay: bad}); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
