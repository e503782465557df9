package volume

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/xen/api"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
	"holdfast/xen/vm/vmenv"
)

// handlers perform the disk effects. An effect is only valid during the call, so a handler copies what it needs later.
var handlers = map[model.EffectKind]func(*Volume, *model.Effect){
	model.EffectOpen:        (*Volume).requestOpen,
	model.EffectTrust:       (*Volume).trust,
	model.EffectRecord:      (*Volume).storeRecord,
	model.EffectIntent:      (*Volume).markIntent,
	model.EffectForget:      (*Volume).clearIntent,
	model.EffectChanged:     (*Volume).clearChanges,
	model.EffectDisk:        (*Volume).localIO,
	model.EffectDiskCopy:    (*Volume).writeForPeer,
	model.EffectDiskHold:    (*Volume).hold,
	model.EffectDiskRead:    (*Volume).readForPeer,
	model.EffectExtentRead:  (*Volume).readForResync,
	model.EffectExtentSum:   (*Volume).sumExtent,
	model.EffectExtentWrite: (*Volume).writeExtent,
	model.EffectComplete:    (*Volume).complete,

	model.EffectShipKeep:      (*Volume).shipKeep,
	model.EffectShipDrop:      (*Volume).shipDrop,
	model.EffectShipRead:      (*Volume).shipRead,
	model.EffectRecoveryOpen:  (*Volume).openRecovery,
	model.EffectRecoveryStore: (*Volume).storeEntry,
	model.EffectRecoverySeal:  (*Volume).sealPoint,
	model.EffectRecoveryApply: (*Volume).applyPoint,
	model.EffectRecoveryDrop:  (*Volume).dropUnsealed,
}

// Effects returns the kinds of effects that Perform and PerformWithoutDisk handle.
func Effects() []model.EffectKind { return slices.Sorted(maps.Keys(handlers)) }

// Perform performs an effect of one of the kinds that Effects returns.
func (v *Volume) Perform(e *model.Effect) { handlers[e.Kind](v, e) }

// PerformWithoutDisk answers for a VM that has no disk. Its copy is empty, and always equal to the other one.
func PerformWithoutDisk(env *vmenv.Env, e *model.Effect) {
	ev := model.Event{VM: env.ID, ID: e.ID}
	switch e.Kind {
	case model.EffectOpen:
		extents := env.Node.Settings().Mirror.Extents
		none := model.NewBitmap(extents).Bytes()
		ev.Kind, ev.Count, ev.Data, ev.Changed = model.EventOpened, uint32(extents), none, none
	case model.EffectIntent:
		ev.Kind = model.EventIntent
	case model.EffectRecoveryOpen: // there is nothing to recover
		ev.Kind, ev.Flags = model.EventRecoveryOpened, model.FlagError
	case model.EffectDisk, model.EffectDiskCopy, model.EffectDiskRead, model.EffectExtentRead, model.EffectExtentWrite, model.EffectExtentSum:
		ev.Kind = model.EventDisk
	default:
		return // it has no answer
	}
	env.Node.Later(ev)
}

func (v *Volume) trust(*model.Effect) {
	if c := v.copy.open; c != nil {
		c.Trust()
	}
}

// markIntent adds extents to the write-intent log, and answers when that is durable.
func (v *Volume) markIntent(e *model.Effect) {
	c, id, round := v.copy.open, e.ID, v.io.round
	waiting := v.progress.begin()
	refuse := func(err error) {
		waiting.Add(-1)
		v.node.Later(v.completion(model.EventIntent, id, err))
	}
	done := func(err error) {
		if err == nil {
			v.env.At(api.StageIntentMarked)
		}
		v.report(model.EventIntent, id, err)
	}
	durable := func(err error) {
		waiting.Add(-1)
		v.post(round, done, err)
	}
	if c == nil {
		refuse(errNotOpen)
	} else if e.Data == nil {
		c.IntentLog().Intend(e.First, e.Last, durable)
	} else if extents, ok := e.Intent(int(v.head.Extents)); ok {
		c.IntentLog().IntendAll(extents, durable)
	} else {
		refuse(fmt.Errorf("the write intent is not a set of %d extents", v.head.Extents))
	}
}

func (v *Volume) clearIntent(e *model.Effect) {
	if extents, ok := model.ParseBitmap(e.Data, int(v.head.Extents)); ok && v.copy.open != nil {
		for _, t := range v.trackers {
			t.add(extents)
		}
		v.copy.open.Forget(extents)
		v.noteResync()
	}
}

func (v *Volume) clearChanges(e *model.Effect) {
	if extents, ok := model.ParseBitmap(e.Data, int(v.head.Extents)); ok && v.copy.open != nil {
		v.copy.open.IntentLog().Unchange(extents)
	}
}

// localIO does a piece of a guest's request, a repair, a flush or a write check on this copy.
func (v *Volume) localIO(e *model.Effect) {
	id := e.ID
	switch {
	case e.IO.Op == model.OpRead:
		v.read(id, e.IO, id)
	case e.IO.Op == model.OpFlush && e.Flags.Has(model.FlagFinal):
		v.start(operation{do: (*disk.Copy).CheckWritable, done: func(err error) { v.report(model.EventDisk, id, err) }})
	case e.IO.Op == model.OpFlush && planted.On(planted.DaemonSkipsFlush):
		v.start(operation{do: func(*disk.Copy) error { return nil }, done: func(err error) { v.report(model.EventDisk, id, err) }})
	case e.IO.Op == model.OpFlush && e.Flags.Has(model.FlagHold):
		v.start(operation{do: v.offline.flush((*disk.Copy).CheckDurable), done: func(err error) { v.report(model.EventDisk, id, err) }})
	case e.IO.Op != model.OpWrite:
		v.start(operation{do: v.offline.flush(v.flushOf(e.IO.Disk)), done: func(err error) { v.report(model.EventDisk, id, err) }})
	case e.Flags.Has(model.FlagRemote): // a repair with what the peer has read
		v.repairSectors(id, e.IO, v.payloads.fromPeer.Take(e.Session, id))
	default:
		v.write(id, e.IO, v.guestWrite(id, e.IO).Held())
	}
}

// flushOf returns the flush for a model.IO.Disk.
func (v *Volume) flushOf(number uint16) func(*disk.Copy) error {
	if number == 0 || int(number) > len(v.byAge) {
		return (*disk.Copy).Flush
	}
	index := v.byAge[number-1]
	return func(c *disk.Copy) error { return c.FlushDisk(index) }
}

func (v *Volume) writeForPeer(e *model.Effect) {
	v.write(e.ID, e.IO, v.payloads.peerWrites.Take(e.Session, uint64(e.Seq)))
}

func (v *Volume) readForPeer(e *model.Effect) {
	switch extent := uint32(e.IO.Sector / uint64(v.head.ExtentSectors)); {
	case e.Flags.Has(model.FlagFull | model.FlagUnsure):
		v.readInto(e.ID, &v.payloads.reads, uint64(e.Seq), func(c *disk.Copy) (data sums.Data, err error) {
			data.Bytes, err = c.ReadVerified(extent)
			return data, err
		})
	case e.Flags.Has(model.FlagFull): // the peer copies a whole extent
		v.readExtent(e.ID, extent, 0, &v.payloads.reads, uint64(e.Seq), e.Flags.Has(model.FlagOn))
	default:
		v.read(e.ID, e.IO, uint64(e.Seq))
	}
}

func (v *Volume) readForResync(e *model.Effect) {
	if len(e.Data) == 0 {
		v.readExtent(e.ID, e.Count, e.Run, &v.payloads.extents, e.ID, true)
		return
	}
	extent, parts := e.Count, slices.Clone(e.Data)
	v.readInto(e.ID, &v.payloads.extents, e.ID, func(c *disk.Copy) (data sums.Data, err error) {
		data.Bytes, err = c.ReadParts(extent, parts)
		return data, err
	})
}

// read reads sectors, and keeps them among the reads under key.
func (v *Volume) read(id uint64, io model.IO, key uint64) {
	// Earlier releases also ask for whole extents this way, and the last extent ends with the disk.
	size := min(int64(io.Count)*disk.Sector, v.head.Size-int64(io.Sector)*disk.Sector)
	v.readInto(id, &v.payloads.reads, key, func(c *disk.Copy) (sums.Data, error) {
		data := make([]byte, size)
		return sums.Data{Bytes: data}, c.Read(io.Sector, data)
	})
}

// readExtent reads an extent for a resync, or finds a run of holes there. skipZeros says that the peer takes a message without data for zeros.
func (v *Volume) readExtent(id uint64, extent, run uint32, into *payloadCache, key uint64, skipZeros bool) {
	state := v.sourceState()
	v.readRunInto(id, into, key, func(c *disk.Copy) (data sums.Data, holes uint32, err error) {
		if began := time.Now(); skipZeros && c.SparseExtent(extent) {
			return sums.Data{Discard: true}, continueRun(extent, run, began, c.SparseExtent), nil
		}
		data.Bytes, err = c.ReadExtentSince(extent, state)
		if err == nil && skipZeros {
			data = discardIfBlank(data)
		}
		return data, 0, err
	})
}

// readUnlessZeros returns an extent as read does, or a discard if it has only zeros. It does not read a hole.
func readUnlessZeros(c *disk.Copy, extent uint32, read func() (sums.Data, error)) (sums.Data, error) {
	if c.SparseExtent(extent) {
		return sums.Data{Discard: true}, nil
	}
	data, err := read()
	if err == nil {
		data = discardIfBlank(data)
	}
	return data, err
}

func discardIfBlank(data sums.Data) sums.Data {
	if !device.IsBlank(data.Bytes) {
		return data
	}
	data.Lease.Release()
	return sums.Data{Discard: true}
}

func (v *Volume) readInto(id uint64, into *payloadCache, key uint64, read func(*disk.Copy) (sums.Data, error)) {
	v.readRunInto(id, into, key, func(c *disk.Copy) (sums.Data, uint32, error) {
		data, err := read(c)
		return data, 0, err
	})
}

func (v *Volume) readRunInto(id uint64, into *payloadCache, key uint64, read func(*disk.Copy) (data sums.Data, holes uint32, err error)) {
	var data sums.Data
	var holes uint32
	v.start(operation{
		do: func(c *disk.Copy) (err error) {
			data, holes, err = read(c)
			return err
		},
		done: func(err error) {
			if errors.Is(err, errUndecided) {
				return // the engine gives the resync up after its timeout, whereas an error would count against this copy
			}
			if err == nil {
				v.keep(into, 0, key, data)
			}
			v.reportRun(id, holes, err)
		},
	})
}

func (v *Volume) sumExtent(e *model.Effect) {
	id, extent, confirms, agreed := e.ID, e.Count, e.Flags.Has(model.FlagFinal), uint64(e.Seq)
	run := e.Run
	var found disk.Verification
	v.start(operation{
		do: func(c *disk.Copy) (err error) {
			if confirms {
				return confirmRun(c, extent, run, agreed)
			}
			found, run, err = verifyRun(c, extent, run)
			return err
		},
		done: func(err error) {
			ev := v.completion(model.EventDisk, id, err)
			ev.Sum, ev.Run = found.Sum, run
			ev.Flags |= model.FlagOn
			if found.Unconfirmed {
				ev.Flags |= model.FlagFull
			}
			if !found.Sure {
				ev.Flags |= model.FlagUnsure
			}
			v.node.Step(&ev)
		},
	})
}

func (v *Volume) writeExtent(e *model.Effect) {
	id, extent, unsure := e.ID, e.Count, e.Flags.Has(model.FlagUnsure)
	data := v.payloads.fromPeer.Take(e.Session, uint64(e.Seq))
	size, permit := int64(v.head.ExtentSectors)*disk.Sector, v.overwritePermit(e)
	g, state, proof := v.geometry, v.targetState(e.Proof), e.Proof
	overwriteOne := func(c *disk.Copy, extent uint32) error {
		if !unsure {
			data.Bytes = c.KeepUntouched(extent, data.Bytes, state)
			_ = v.save(&g, otherLost, c.Unproven(extent, data.Bytes)...) // these blocks keep their bytes
		}
		if err := v.saveUnvouched(&g, proof, c, int64(extent)*size, int(size), data.Bytes); err != nil {
			return err
		}
		// A repair saves less than a resync, and a list of bad blocks behind the data leaves those as they are.
		isResync := proof != nil && proof.Copy != nil && !proof.InSync
		isWhole := !unsure && int64(len(data.Bytes)) <= min(size, c.Head().Size-int64(extent)*size)
		if isResync && isWhole && permit.Check() == nil {
			c.SkipExamination(extent)
		}
		return overwriteExtent(permit, c, extent, data, unsure)
	}
	run, written := e.Run, uint32(0)
	if !data.Discard || v.image != nil { // an image would first have to keep all that the run may overwrite
		run = min(run, 1)
	}
	overwrite := func(c *disk.Copy) error {
		began := time.Now()
		err := overwriteOne(c, extent)
		if err != nil {
			return err
		}
		written = continueRun(extent, run, began, func(next uint32) bool {
			err = overwriteOne(c, next)
			return err == nil
		})
		return err
	}
	if parts := slices.Clone(e.Data); len(parts) > 0 {
		overwrite = func(c *disk.Copy) error {
			savePart := func(at int64, size int, replacement []byte) error {
				return v.saveUnvouched(&g, proof, c, at, size, replacement)
			}
			if err := c.EachPart(extent, parts, data.Bytes, savePart); err != nil {
				return err
			}
			return overwriteParts(permit, c, extent, parts, data.Bytes)
		}
	} else if e.Proof != nil && e.Proof.InSync {
		if !unsure {
			overwrite = v.keepingDisputed(extent, data.Bytes, overwrite)
		}
		overwrite = unlessUnsaved(overwrite)
		v.scrub.noteRewrite(extent)
	}
	v.start(operation{
		outsideEpoch: true,
		do:           v.preserving(int64(extent)*size, size, overwrite),
		done:         func(err error) { v.reportRun(id, written, err) },
	})
}

// repairSectors writes what the peer has read to sectors that this copy could not read.
func (v *Volume) repairSectors(id uint64, io model.IO, data sums.Data) {
	g, at, size := v.geometry, int64(io.Sector)*disk.Sector, int64(io.Count)*disk.Sector
	repair := func(c *disk.Copy) error {
		if data.Bytes == nil {
			return errEvicted
		}
		defer data.Lease.Release()
		if err := v.saveUnvouched(&g, nil, c, at, int(size), data.Bytes); err != nil {
			return err
		}
		return c.WriteSummed(io.Sector, data, io.FUA)
	}
	v.start(operation{
		outsideEpoch: true,
		do:           v.preserving(at, size, unlessUnsaved(repair)),
		done:         func(err error) { v.report(model.EventDisk, id, err) },
	})
}

// write writes or discards sectors. It releases the lease of the data only then: a stalled disk may take it long after the engine gave up.
func (v *Volume) write(id uint64, io model.IO, data sums.Data) {
	queue := v.writer
	if c := v.copy.open; io.FUA || data.Discard || c != nil && !c.ChecksumsCached(io.Sector, io.Count) {
		queue = nil // these take long, but no longer in parallel
	}
	v.start(operation{
		outsideEpoch: true,
		queue:        queue,
		do: v.preserving(int64(io.Sector)*disk.Sector, int64(io.Count)*disk.Sector, func(c *disk.Copy) error {
			if data.Discard {
				return c.Discard(io.Sector, io.Count, io.FUA)
			}
			if data.Bytes == nil {
				return errEvicted
			}
			defer data.Lease.Release()
			return c.WriteSummed(io.Sector, data, io.FUA)
		}),
		done: func(err error) {
			if err == nil && v.guest.Domains().Running {
				v.env.At(api.StageWriteLocalDone)
			}
			v.report(model.EventDisk, id, err)
		},
	})
}

func (v *Volume) complete(e *model.Effect) {
	if v.front != nil {
		v.front.complete(e)
	}
}
