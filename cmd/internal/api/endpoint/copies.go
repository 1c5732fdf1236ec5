package endpoint

import (
	"net/http"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints for snapshots of volumes, which the API and the commands call copies. The paths are not below /volumes,
// where every word is a volume's name, and which concerns one host alone.
var (
	CopyList = api.Endpoint[string, api.VolumeCopyList]{
		Method:  http.MethodGet,
		Path:    "/copies",
		Summary: "List the copies of a volume.",
		Access:  api.ManagersOnly,
		Query:   copyListQuery,
	}

	CopyRemove = api.Endpoint[api.CopyRef, []api.VolumeCopy]{
		Method:   http.MethodDelete,
		Path:     CopyList.Path,
		Summary:  "Remove the copy with an ID or a time, or else all selected copies, and return them.",
		Access:   api.ManagersOnly,
		Query:    copyRefQuery,
		Detached: true,
	}

	CopyStatus = api.Endpoint[api.None, []api.VolumeCopyStatus]{
		Method:  http.MethodGet,
		Path:    "/copies/status",
		Summary: "Sum up the copies of each named volume.",
		Access:  api.ManagersOnly,
	}

	CopyExport = api.StreamEndpoint[api.CopyRef]{
		Method:      http.MethodGet,
		Path:        "/copies/export",
		Summary:     "Return a copy as a tar archive.",
		Access:      api.ManagersOnly,
		Query:       copyExportQuery,
		ContentType: "application/x-tar",
	}

	CopyCreate = api.StreamEndpoint[api.VolumeCopyRequest]{
		Method:      http.MethodPost,
		Path:        "/copies/create",
		Summary:     "Take a copy of a volume, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}

	CopySchedule = api.Endpoint[api.CopySchedule, api.None]{
		Method:   http.MethodPost,
		Path:     "/copies/schedule",
		Summary:  "Set or end a volume's schedule of copies.",
		Access:   api.ManagersOnly,
		Status:   http.StatusNoContent,
		Detached: true,
	}

	CopyReflinks = api.StreamEndpoint[api.VolumeReflinksRequest]{
		Method:      http.MethodPost,
		Path:        "/copies/reflinks",
		Summary:     "Enable or disable a volume's reflinks, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}

	CopyHandoverPlan = api.Endpoint[api.CopyHandoverRequest, []api.CopyHandover]{
		Method:  http.MethodPost,
		Path:    "/copies/handover/plan",
		Summary: "Describe what a handover would do.",
		Access:  api.ManagersOnly,
	}

	CopyHandover = api.StreamEndpoint[api.CopyHandoverRequest]{
		Method:      http.MethodPost,
		Path:        "/copies/handover",
		Summary:     "Pass the copies that a host keeps on to other hosts, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}

	CopyRestorePlan = api.Endpoint[api.VolumeRestoreRequest, api.VolumeRestorePlan]{
		Method:  http.MethodPost,
		Path:    "/copies/restore/plan",
		Summary: "Describe what a restore would do.",
		Access:  api.ManagersOnly,
	}

	CopyRestore = api.StreamEndpoint[api.VolumeRestoreRequest]{
		Method:      http.MethodPost,
		Path:        "/copies/restore",
		Summary:     "Restore a volume from a copy, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}
)

func copyRefQuery(ref *api.CopyRef) []api.Param {
	return []api.Param{volumeParam(&ref.Volume), stringParam("from", &ref.From), stringParam("id", &ref.ID), atParam(&ref.At)}
}

func copyExportQuery(ref *api.CopyRef) []api.Param {
	return append(copyRefQuery(ref), boolParam("only", &ref.Only), boolParam("skip-damaged", &ref.SkipDamaged))
}

func copyListQuery(volume *string) []api.Param {
	// The time does not narrow the list, but an invalid time is refused as on the other routes.
	return []api.Param{volumeParam(volume), atParam(new(time.Time))}
}

func volumeParam(volume *string) api.Param {
	return requiredStringParam("volume", volume, "the name of a volume is needed")
}

func atParam(at *time.Time) api.Param { return optionalTimeParam("at", at) }
