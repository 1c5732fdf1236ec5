package api

// minictl's client and the daemon make changes together only if they have one protocol.
const (
	// ProtocolHeader has the sender's protocol. The daemon sets it on every response, and minictl's client on every change. Other
	// clients leave it out, as the releases up to 0.4.0 do.
	ProtocolHeader = "Minictl-Protocol"
	// ServerName is the header Server of every release's daemon.
	ServerName = "minictl (linux)"
)

// QuorumHeader is "true" or "false" on the responses of the routes that only managers serve. If it is false, the response may be outdated.
const QuorumHeader = "Minictl-Quorum"
