package api

// LogUsage is the disk space of one container's log, and an element of the response of GET /system/logs.
type LogUsage struct {
	Container string `json:"Container"`   // its name; "earlier-replicas" for the archived logs of removed ones
	Active    bool   `json:"Active"`      // a prune would keep the container
	Size      int64  `json:"Size"`        // of all the log's files, in bytes
	PathSize  int64  `json:"LogPathSize"` // of the file that inspect shows as LogPath, if any
}
