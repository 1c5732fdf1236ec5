package proxy

import (
	"net/http"
	"strings"
	"testing"
)

func TestStreamsHaveMemoryOfTheirOwn(t *testing.T) {
	const least, sockets, each = 300 << 10, 20, 75 << 10

	r := newRig(t, tableOf(newApp(t, echoSocket).addr))
	g := &memoryLimiter{limiter: r.limiter, errorLog: r.upstreamLog, baseLimit: least, maxLimit: 1 << 30}
	if resultOf(r.client(1).Get("https://"+site)).want(t, http.StatusBadRequest); g.enforce(0) != least {
		t.Error("a plain request has raised the limit")
	}

	for range sockets {
		r.openSocket()
	}
	if g.enforce(sockets * each); r.limiter.closeSilent(retireTimeout) < sockets {
		t.Error("WebSockets are closed on a host that has room for them")
	}

	g.maxLimit = 2 * least
	g.enforce(sockets * each)
	eventually(t, "fewer of them, and a word about it", func() bool {
		return r.limiter.streams.Load() < sockets/2 && strings.Contains(r.errorLog.String(), "some are closed")
	})
}
