package node

import "errors"

// ErrNotMember refuses a host that the node table lacks, as after its removal.
var ErrNotMember = errors.New("not a member of this cluster")
