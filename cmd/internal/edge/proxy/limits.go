package proxy

import "time"

// The limits on clients. A body has none on its size or its total time, nor has the wait for a replica's answer.
const (
	maxHeaderBytes = 64 << 10         // bytes of a request's line and header
	headerTimeout  = 15 * time.Second // for the handshake, and again for a request's header
	idleTimeout    = 5 * time.Minute  // between requests
	stallTimeout   = time.Minute      // for a client that sends no more of its body, unless that is gRPC, or takes no more of an answer
	lingerTimeout  = 5 * time.Second  // for the rest of a body that nobody wants
	maxUnsentBytes = 128 << 10        // bytes that the kernel keeps for a client, beside those on their way

	maxStreams     = 250     // of an HTTP/2 connection
	maxUnreadBytes = 1 << 20 // bytes of bodies that such a connection may send ahead
	maxFrameBytes  = 16 << 10

	// Nobody is refused at these limits. The connections that deserve it least are closed: see gate.
	maxConns         = 20_000
	maxRequests      = 20_000
	maxNewConns      = 4096 // connections before their first request
	maxWaitingConns  = 4096 // connections that have kept the proxy waiting for longer than spareAfter
	waitingThreshold = 2 * time.Second
)

// The limits on the way to a replica.
const (
	upstreamWaitTimeout = time.Minute // for a replica that is on its way
	maxQueuedRequests   = 5000        // requests that wait for those of one service
	redialInterval      = 250 * time.Millisecond

	dialTimeout       = 1500 * time.Millisecond // which allows for one lost SYN
	lastDialTimeout   = 10 * time.Second        // if no other replica is left to try
	unhealthyDuration = 10 * time.Second        // a replica that has failed
	ackTimeout        = 25 * time.Second        // for a host that acknowledges nothing
	maxSends          = 3                       // of a request that changes nothing

	maxBufferedBody        = 16 << 10  // bytes of a body that is read before a replica is chosen; a longer one is streamed
	maxResponseHeaderBytes = 256 << 10 // bytes

	maxIdleConns    = 1024 // idle connections to a replica
	idleConnTimeout = 30 * time.Second
	// A request that cannot be repeated takes only a connection that the replica is not about to close: see replica.fresh.
	maxSafeIdleTime = time.Second
	minSafeIdleTime = 5 * time.Millisecond
)

// The limits of a proxy that retires. It closes a connection when that has been silent for the first time, and ends after the second.
const (
	retireSilence, retireTimeout = 10 * time.Second, 10 * time.Minute
	stopSilence, stopTimeout     = 2 * time.Second, 5 * time.Second // after SIGTERM
)

// The limits of the process.
const (
	defaultMemory      = 384 << 20 // bytes, unless GOMEMLIMIT is set. From two thirds of it on, connections are closed.
	streamMemory       = 120 << 10 // more for each stream, which takes 75 KB,
	hostMemoryDivisor  = 4         // up to this part of the host's memory
	maxErrorsPerMinute = 10        // lines a minute about clients, and as many about replicas
	maxLogBacklog      = 1024      // lines that wait for the log's reader; more are dropped
)
