package logs

// Config describes where a container's output goes. It travels unchanged from the engine to the shim.
type Config struct {
	// Dir holds the log files. If it is empty, none are written.
	Dir string
	// MaxSize, MaxFiles and Compress control rotation; see Limits.
	MaxSize  int64
	MaxFiles int
	Compress bool
	// Buffer is how many bytes may be queued before lines are dropped. If it is 0, the container blocks instead.
	Buffer int
	// Attrs are stored with each line, for logs --details.
	Attrs map[string]string
	// Forward holds the options of an external destination, and its name under "driver". It may be nil.
	Forward map[string]string
}
