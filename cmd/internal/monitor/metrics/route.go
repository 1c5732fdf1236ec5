package metrics

import (
	"context"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

var (
	proxyUp = desc("proxy_up", "Whether this host answers on ports 80 and 443. It is absent if the host is not meant to.")

	routeRequests = desc("route_requests_total", "Requests to this host, by route and class of status.", "route", "service", "code")
	routeErrors   = desc("route_errors_total", "Requests to this host that no replica has answered.", "route", "service")
	routeLatency  = desc("route_latency_seconds", "Time from a request to this host until its response's header.", "route", "service")

	routeFailing = desc("route_failing", "Whether a high share of a route's recent requests got 5xx or no answer, on all hosts.", "route")

	certificateExpiry   = desc("certificate_expiry_timestamp_seconds", "When a name's certificate ends, or 0 if it has none.", "name")
	certificateExpiring = desc("certificate_expiring", "Whether a name's certificate should have been replaced by now.", "name")
)

// collectCertificates exports the state of the names' certificates.
func collectCertificates(v overview.View, gauge gaugeFunc) {
	for _, r := range v.Names() {
		gauge(certificateExpiry, max(0, stamp(r.Certificate.NotAfter)), r.Host)
		gauge(certificateExpiring, number(doctor.Expiring(r, v.At)), r.Host)
	}
}

// collectFailingRoutes exports the status's verdict on each route's recent requests.
func collectFailingRoutes(v overview.View, gauge gaugeFunc) {
	for _, r := range v.Routes {
		if r.Shadowed == "" && r.Redirect == "" {
			gauge(routeFailing, number(v.RouteFailure(r) != ""), r.Name())
		}
	}
}

// collectRequests exports what this host's proxy has counted. That faces the internet, so a bad count costs only its own series.
func (c collector) collectRequests(ctx context.Context, out chan<- prometheus.Metric) {
	all, _ := c.Requests(ctx) // on failure, a gap in these series is better than a failed scrape
	send := func(m prometheus.Metric, err error) {
		if err == nil {
			out <- m
		}
	}

	seen := map[[2]string]bool{}
	for _, n := range all {
		key := [2]string{n.Route, n.Service}
		if seen[key] || len(n.Latency) != len(wire.LatencyBuckets)+1 {
			continue
		}
		seen[key] = true

		for class := 1; class <= 5; class++ {
			code := strconv.Itoa(class) + "xx"
			send(prometheus.NewConstMetric(routeRequests, prometheus.CounterValue, float64(n.Requests[class]), n.Route, n.Service, code))
		}
		send(prometheus.NewConstMetric(routeErrors, prometheus.CounterValue, float64(n.Errors), n.Route, n.Service))

		buckets, total := map[float64]uint64{}, uint64(0)
		for i, bound := range wire.LatencyBuckets {
			total += n.Latency[i]
			buckets[bound.Seconds()] = total
		}
		send(prometheus.NewConstHistogram(routeLatency, total+n.Latency[len(wire.LatencyBuckets)], n.Sum.Seconds(), buckets, n.Route, n.Service))
	}
}
