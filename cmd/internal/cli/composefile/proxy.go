package composefile

import (
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/updateorder"
)

// The proxies that find containers through docker.sock.
const (
	traefik    = "Traefik"
	caddyProxy = "caddy-docker-proxy"
	nginxProxy = "nginx-proxy"
)

// proxyOf names the one whose settings the container has, or is empty. The proxy itself is often in another project.
func proxyOf(given *types.ServiceConfig) string {
	if given.Labels["traefik.enable"] == "false" {
		return ""
	}

	for key := range sorted(given.Labels) {
		switch tool, _, _ := strings.Cut(key, "."); {
		case tool == "traefik":
			return traefik
		case tool == "caddy", strings.HasPrefix(tool, "caddy_"):
			return caddyProxy
		}
	}
	if value(given.Environment["VIRTUAL_HOST"]) != "" {
		return nginxProxy
	}
	return ""
}

// isProxy reports whether the service is one of those proxies, and not another user of the socket, such as a scheduler. Only its name
// or its image can tell.
func (s *service) isProxy() bool {
	programs := []string{"traefik", "caddy", "nginx-proxy", "docker-gen"} // the last is nginx-proxy's reader of the socket
	return s.needs.usesSocket && slices.ContainsFunc(programs, func(program string) bool {
		return strings.Contains(s.Name, program) || strings.Contains(s.Image, program)
	})
}

// needProxysHost keeps the service where its proxy can see it.
func (tr *networkTranslator) needProxysHost() {
	const reason = "a proxy finds it through docker.sock, which shows one host's containers. To run it on any host, " +
		"write x-routes: [NAME:PORT] instead"

	switch proxyOf(tr.given) {
	case "":
	case traefik:
		tr.needs.need(true, reason+", or move its labels to deploy.labels and start Traefik with --providers.swarm")
	default:
		tr.needs.need(true, reason)
	}
}

// noteLosses says that requests through the service's proxy will fail while the replicas that run are replaced.
func (s *service) noteLosses() {
	if s.t.site.ExistingData == nil || proxyOf(&s.ServiceConfig) == "" || isJob(&s.spec) {
		return
	}
	was, runs := s.t.site.ExistingData.Running()[s.spec.Name]
	if !runs {
		return
	}

	why, update := "", value(s.spec.UpdateConfig)
	stopsFirst := update.Order == swarm.UpdateOrderStopFirst || update.Order == "" && updateorder.Obstacle(s.spec) != ""
	switch {
	case proxyOf(&s.ServiceConfig) != traefik:
		why = "it is not told when a replica is about to stop"
	case stopsFirst && (update.Parallelism == 0 || int(update.Parallelism) >= s.GetScale()):
		why = "no replica runs meanwhile"
	case redefines(was.TaskTemplate.ContainerSpec.Labels, s.Labels):
		why = "it drops a router, service or middleware that old and new replicas define differently"
	default:
		return
	}
	s.report.note("requests through %s can fail while %s is updated, because %s. With x-routes: [NAME:PORT] none do",
		proxyOf(&s.ServiceConfig), s.Name, why)
}

// redefines reports whether two sets of labels give one of Traefik's objects different settings.
func redefines(was, is map[string]string) bool {
	before := traefikObjects(was)
	for name, settings := range traefikObjects(is) {
		if old, had := before[name]; had && !maps.Equal(old, settings) {
			return true
		}
	}
	return false
}

// traefikObjects groups labels such as traefik.http.routers.web.rule by their first four words.
func traefikObjects(labels map[string]string) map[string]map[string]string {
	out := map[string]map[string]string{}
	for key, text := range labels {
		words := strings.SplitN(strings.ToLower(key), ".", 5)
		if len(words) < 5 || words[0] != "traefik" || words[4] == "loadbalancer.server.port" { // each replica may have its own
			continue
		}

		name := strings.Join(words[:4], ".")
		if out[name] == nil {
			out[name] = map[string]string{}
		}
		out[name][words[4]] = text
	}
	return out
}
