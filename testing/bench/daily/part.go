package daily

// Parts returns all parts, in running order.
func Parts() []Part {
	return []Part{
		deployPart(),
		replicasPart(),
		clusterDeployPart(),
		dockerComposePart(),
		composeVerbsPart(),
		swarmPart(),
		stacksPart(),
		routesPart(),
		sitesPart(),
		siteFilesPart(),
		containersPart(),
		containerVerbsPart(),
		leftoversPart(),
		clientPart(),
		composeFilePart(),
		portRangePart(),
		variablesPart(),
		objectsPart(),
		buildStepsPart(),
		buildLayerPart(),
		buildContextPart(),
		spreadPart(),
		copyPart(),
		exportPart(),
		imagesPart(),
		imageBytesPart(),
		imageFilesPart(),
		imageLayersPart(),
		logsPart(),
		composeLogsPart(),
		streamsPart(),
		copyFilesPart(),
		backupPart(),
		backupVolumesPart(),
	}
}

// Part is a script of commands, and the input's usual size.
type Part struct {
	Name       string
	Usual      int    // the input's size, or 0 if the part has no input that grows
	Unit       string // of the size, such as "images"
	Hosts      int    // minictl's, or 0 for one. Docker always has one
	Interfaces []Interface

	// Run is the script, for minictl and for Docker.
	Run func(*Session)

	// Tool is the peer in place of Docker, if set.
	Tool *Tool
	// HasNoPeer marks commands that replace no tool. Their rows are judged by their growth alone.
	HasNoPeer bool
}

// Tool is a peer other than Docker, such as rsync. Its session has the part's hosts, but no engine.
type Tool struct {
	Name string
	Run  func(*Session)
}

// Interface is the way in which a user reaches an engine.
type Interface string

// The interfaces.
const (
	CLI          Interface = "cli"    // the engine's own client, on the first host
	DockerClient Interface = "docker" // Docker's client with compose and buildx, on the first host
	SSH          Interface = "ssh"    // the engine's own client on a laptop, with an ssh context and a login that is open
)

// AllInterfaces returns every interface.
func AllInterfaces() []Interface { return []Interface{CLI, DockerClient, SSH} }

// Engine is the program that runs a session's containers.
type Engine string

// The engines.
const (
	Minictl  Engine = "minictl"
	Docker   Engine = "Docker 26"
	NoEngine Engine = "" // in a Tool's session
)

// Row is something that is timed.
type Row struct {
	Title  string
	Target float64 // the most time that minictl may take, as a share of the peer's; 0 for no target
}

// asFast is the target of a row that has no stricter one.
const asFast = 1

// side is what one session measures.
type side struct {
	engine Engine
	via    Interface
}

// peerOf returns the side that minictl is compared with, when it is reached through an interface.
func (p Part) peerOf(via Interface) side {
	peer := side{engine: Docker, via: via}
	if via == DockerClient {
		peer.via = CLI
	}
	if p.Tool != nil {
		peer.engine = NoEngine
	}
	return peer
}

// peerName is the peer's name in the table.
func (p Part) peerName() string {
	switch {
	case p.HasNoPeer:
		return "none"
	case p.Tool != nil:
		return p.Tool.Name
	}
	return string(Docker)
}
