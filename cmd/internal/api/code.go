package api

import "github.com/minictl/minictl/cmd/internal/api/apierror"

// Code tells programs what an error or a warning means.
type Code = apierror.Code

// Codes of errors, for CodeHeader.
const (
	CodeOutOfSequence   Code = "out-of-sequence"   // a service, secret or config has changed since the client read it
	CodeNoSuchContainer Code = "no-such-container" // the host lacks the container that the request's path names
	CodeNetworkInUse    Code = "network-in-use"    // a network cannot be removed, because a container is on it
)

// Codes of warnings about a service, for SilenceHeader.
const (
	CodeDowntime   Code = "downtime"    // an update stops the only replica first
	CodeLocalImage Code = "local-image" // a host has built or loaded another image under the service's tag
	CodeRoutesLost Code = "routes-lost" // a stack's service has no route any more
	CodeStopped    Code = "stopped"     // the service is stopped, and so starts no replica
)

// Docker's errors and warnings are only texts, so what programs need of them travels in headers.
const (
	// CodeHeader has the code of an error, if it has one.
	CodeHeader = "Minictl-Code"
	// ElsewhereHeader names a host that has the container or volume which an error is about. It may be repeated.
	ElsewhereHeader = "Minictl-Elsewhere"
	// SilenceHeader of a request lists the codes of the warnings that its client does not want, separated by spaces.
	SilenceHeader = "Minictl-Silence"
	// SwitchStorageHeader of a service's update sets ServiceOptions.SwitchStorage, if it is "true".
	SwitchStorageHeader = "Minictl-Switch-Storage"
	// ManagedHeader on a pull or a tag marks the request as a deploy's. The tag is removed once no release needs it.
	ManagedHeader = "Minictl-Managed"
	// PreparedHeader is like ManagedHeader, for an image that a later deploy is to use. The tag waits for that deploy.
	PreparedHeader = "Minictl-Prepared"
	// RequesterHeader on a pull or a tag names the stack whose next deploy is to take the image.
	RequesterHeader = "Minictl-Requester"
	// BasesHeader on a build lists image.Build's Bases, separated by spaces.
	BasesHeader = "Minictl-Bases"
)
