package api

import "github.com/moby/moby/api/types/events"

// EventStream is a client's subscription to the daemon's events. Its reader must wait for both channels.
type EventStream struct {
	// Messages is closed at the end of the stream.
	Messages <-chan events.Message
	// Err receives an error before that end, if events were lost.
	Err <-chan error
}
