package node

import "github.com/minictl/minictl/cluster/data/protocol"

// Protocol is the protocol number of this release. Only daemons of one protocol talk to each other.
const Protocol int = protocol.Number
