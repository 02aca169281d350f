package store

import "sync/atomic"

// volumeStats counts the events in one directory since startup.
type volumeStats struct {
	objectsStored          atomic.Int64
	objectsFreshened       atomic.Int64
	bytesWritten           atomic.Int64
	bytesRead              atomic.Int64
	bytesSent              atomic.Int64
	backlogFullDrops       atomic.Int64
	noSpaceDrops           atomic.Int64
	indexFullDrops         atomic.Int64
	rateLimitRejections    atomic.Int64
	firstRequestRejections atomic.Int64
	openErrors             atomic.Int64
	writeErrors            atomic.Int64
	syncErrors             atomic.Int64
	readErrors             atomic.Int64
	readTimeouts           atomic.Int64
	checksumErrors         atomic.Int64
	collisions             atomic.Int64
	headerDecodeErrors     atomic.Int64
	removalsLost           atomic.Int64
	segmentsLost           atomic.Int64
	segmentsReclaimed      atomic.Int64
	recordsReinserted      atomic.Int64
	bytesReinserted        atomic.Int64
	recordsEvicted         atomic.Int64
	tornSegments           atomic.Int64
	timesEmptied           atomic.Int64
}

// DiskStats describes the disk tier's content, and its activity since it was opened.
type DiskStats struct {
	Directories   []DirectoryStats
	BufferedBytes int64 // bytes in the buffers of open Writers
	BuffersFull   int64 // writes rejected because those buffers were at their limit
	FilterBytes   int64 // memory of the admission filters
}

// DirectoryStats describes one directory of the disk tier. Counters start at zero when it is opened.
type DirectoryStats struct {
	Path  string
	State string // serving, full (no space) or broken (failing)
	Error string // the last write or open error, unless State is serving

	Objects      int   // stored objects
	Slices       int   // slices of large objects
	Segments     int   // segment files
	BytesMax     int64 // the budget
	BytesUsed    int64 // budget used by segment files, including evicted ones that still have readers
	BytesFilled  int64 // bytes written to the segments that are not evicted
	BytesPinned  int64 // part of BytesUsed in evicted segments that still have readers
	IndexBytes   int64 // memory of the index
	BacklogBytes int64 // bytes appended but not yet written
	OpenFiles    int64 // open segment files

	Stored         int64 // objects committed
	Freshened      int64 // headers replaced
	BytesWritten   int64 // bytes written to segment files
	BytesRead      int64 // body bytes verified or sent
	BytesSent      int64 // body bytes sent with sendfile
	BacklogFull    int64 // records dropped because the device was too slow
	NoRoom         int64 // records dropped because reclaim had not yet freed space
	IndexFull      int64 // records dropped because the index was full
	OverRate       int64 // objects rejected by the write rate limit
	FirstTimers    int64 // objects rejected until their second request
	OpenErrors     int64 // failed attempts to open the directory
	WriteErrors    int64 // failures to write or create files
	SyncErrors     int64 // failed syncs
	ReadErrors     int64 // failed reads
	ReadTimeouts   int64 // reads that timed out because the device was too slow
	ChecksumErrors int64 // corrupt records, which are removed
	Collisions     int64 // lookups that found another key's record
	Unprepared     int64 // objects removed because Prepare failed on their header
	RemovalsLost   int64 // removals not logged, because the log accepted no records for too long
	SegmentsLost   int64 // segments that were damaged, missing, unreadable or unwritable
	Reclaimed      int64 // segments reclaimed
	TakenBack      int64 // records that reclaim reinserted because they had two hits
	TakenBackBytes int64 // total size of those records
	Evicted        int64 // records dropped by reclaim
	Torn           int64 // segments whose incomplete end was truncated at startup
	Emptied        int64 // times that all objects were discarded
}

// Stats returns a snapshot.
func (d *Disk) Stats() DiskStats {
	s := DiskStats{
		BufferedBytes: d.bufferedBytes.Load(),
		BuffersFull:   d.bufferLimitRejections.Load(),
		FilterBytes:   d.admissionFilter.Load().bytes(),
	}
	for _, v := range d.volumes {
		s.Directories = append(s.Directories, v.snapshot())
	}
	return s
}

func (v *volume) snapshot() DirectoryStats {
	condition, err := v.health.get()
	c := &v.stats
	s := DirectoryStats{
		Path: v.dir, State: condition.String(), BytesMax: v.budget.Load(), OpenFiles: v.files.open.Load(),
		Stored: c.objectsStored.Load(), Freshened: c.objectsFreshened.Load(),
		BytesWritten: c.bytesWritten.Load(), BytesRead: c.bytesRead.Load(), BytesSent: c.bytesSent.Load(),
		BacklogFull: c.backlogFullDrops.Load(), NoRoom: c.noSpaceDrops.Load(), IndexFull: c.indexFullDrops.Load(),
		OverRate: c.rateLimitRejections.Load(), FirstTimers: c.firstRequestRejections.Load(),
		OpenErrors: c.openErrors.Load(), WriteErrors: c.writeErrors.Load(), SyncErrors: c.syncErrors.Load(), ReadErrors: c.readErrors.Load(),
		ChecksumErrors: c.checksumErrors.Load(), Collisions: c.collisions.Load(), Unprepared: c.headerDecodeErrors.Load(),
		RemovalsLost: c.removalsLost.Load(), SegmentsLost: c.segmentsLost.Load(), Reclaimed: c.segmentsReclaimed.Load(),
		TakenBack: c.recordsReinserted.Load(), TakenBackBytes: c.bytesReinserted.Load(), Evicted: c.recordsEvicted.Load(),
		Torn: c.tornSegments.Load(), ReadTimeouts: c.readTimeouts.Load(), Emptied: c.timesEmptied.Load(),
	}
	if condition != healthServing && err != nil {
		s.Error = err.Error()
	}
	s.Objects, s.Slices, s.IndexBytes = v.index.sizes()
	v.mu.Lock()
	s.BacklogBytes = v.backlogBytes
	v.mu.Unlock()
	v.listMu.RLock()
	s.Segments, s.BytesUsed, s.BytesPinned = len(v.segmentsByAge), v.chargedBytes, v.pendingDeleteBytes
	for _, seg := range v.segmentsByAge {
		s.BytesFilled += seg.writtenBytes.Load()
	}
	v.listMu.RUnlock()
	return s
}
