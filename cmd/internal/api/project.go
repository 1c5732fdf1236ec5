package api

// LabelStopped is the API's form of a service's stop. While it is "true", no replica runs, and all else about the service stays.
const LabelStopped = "io.minictl.stopped"

// StackLogsOptions are the parameters of GET /cluster/logs. Tail counts each replica's lines across its containers.
type StackLogsOptions struct {
	LogsOptions
	Stack    string
	Services []string // full names; empty for all, also those that come later
	Slot     *int
	Node     string // ID
	Release  *int   // only the containers that ran this release; it rules out Follow
}

// LogLine is an element of the response of GET /cluster/logs, which has one on each line.
type LogLine struct {
	Service string `json:",omitempty"` // full name
	Slot    int    `json:",omitempty"`
	Host    string `json:",omitempty"`

	Time string `json:",omitempty"` // RFC 3339
	Text []byte `json:",omitempty"` // a long line comes in parts, and only the last ends in a newline
	// Exited is the container's exit code, which a follower gets after its last line.
	Exited *int `json:",omitempty"`
	// Missing is a message about logs that cannot be read at present. Nothing else is set then.
	Missing string `json:",omitempty"`
}
