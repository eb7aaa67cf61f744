//! Compiles SQLite with the options that Syncline needs, wherever Syncline is built.
//!
//! `libsqlite3-sys` compiles the same source, but takes further options only from cargo's environment, which
//! installs and dependants do not set. The linker looks for symbols in a crate before it looks in the crates it
//! depends on, so this copy satisfies all of them and the other one stays out of the program. That needs a
//! superset of its options: [`THEIRS`] are those of its build script and of its features. Opening a store
//! checks that this is the copy in use.
//!
//! This copy also gets hooks for generated keys, the time and random numbers, which SQLite lacks: see [`PATCHES`].

use std::path::{Path, PathBuf};
use std::{env, fs};

// The workspace's manifest says why it is a dependency.
use num_traits as _;

/// What Syncline needs: row images for capture; `sqlite_dbpage` for the check that finds restored files; no lock
/// at every allocation; `fdatasync`, since a commit overwrites bytes of the log whose place on the disk stays;
/// and no transfer of raw records between tables (`INSERT INTO a SELECT * FROM b`), which the hook misreports
/// where a column was added later. A savepoint's journal stays in memory up to 8 MiB, and a temporary table allocates its
/// pages one by one, so that small statements pay nothing for the ability to spill to files. The hash tables of a large
/// schema may have more than 64 buckets.
const OURS: &[&str] = &[
    "SQLITE_ENABLE_PREUPDATE_HOOK",
    "SQLITE_ENABLE_DBPAGE_VTAB",
    "SQLITE_DEFAULT_MEMSTATUS=0",
    "HAVE_FDATASYNC=1",
    "SQLITE_OMIT_XFER_OPT",
    "SQLITE_STMTJRNL_SPILL=8388608",
    "SQLITE_DEFAULT_PCACHE_INITSZ=0",
    "SQLITE_MALLOC_SOFT_LIMIT=0",
];

/// What SQL that was written for Debian's SQLite, or for SQLite's own shell, expects.
const USUAL: &[&str] = &[
    "SQLITE_ENABLE_GEOPOLY",
    "SQLITE_ENABLE_MATH_FUNCTIONS",
    "SQLITE_ENABLE_PERCENTILE",
    "SQLITE_MAX_VARIABLE_NUMBER=250000",
];

/// The options of `libsqlite3-sys` 0.41, to be compared when it is upgraded.
const THEIRS: &[&str] = &[
    "SQLITE_CORE",
    "SQLITE_DEFAULT_FOREIGN_KEYS=1",
    "SQLITE_ENABLE_API_ARMOR",
    "SQLITE_ENABLE_COLUMN_METADATA",
    "SQLITE_ENABLE_DBSTAT_VTAB",
    "SQLITE_ENABLE_FTS3",
    "SQLITE_ENABLE_FTS3_PARENTHESIS",
    "SQLITE_ENABLE_FTS5",
    "SQLITE_ENABLE_JSON1",
    "SQLITE_ENABLE_LOAD_EXTENSION=1",
    "SQLITE_ENABLE_RTREE",
    "SQLITE_ENABLE_SESSION",
    "SQLITE_ENABLE_STAT4",
    "SQLITE_ENABLE_UNLOCK_NOTIFY",
    "SQLITE_SOUNDEX",
    "SQLITE_THREADSAFE=1",
    "SQLITE_USE_URI",
    "HAVE_USLEEP=1",
    "HAVE_ISNAN",
    "HAVE_LOCALTIME_R",
    "_POSIX_THREAD_SAFE_FUNCTIONS",
];

/// Code to insert into `sqlite3.c`, each piece before a text that must occur exactly once: mostly the hooks, and their calls.
const PATCHES: &[(&str, &str)] = &[
    ("/*\n** Return the current time for a statement.", include_str!("sqlite/hooks.c")),
    ("  if( *piTime==0 ){\n", "  synclineNow(p->pOut->db, piTime);\n"),
    // Buffered writes to the WAL. The buffer holds a frame of the largest page size, and stays below the 128 KiB that the
    // VFS writes at once. Padding frames, which have a sync point, bypass it.
    ("} WalWriter;\n", "  int nBuffered;\n  u8 aBuffer[16*(WAL_FRAME_HDRSIZE + 4096)];\n"),
    ("/*\n** Write out a single frame of the WAL\n", include_str!("sqlite/wal_writes.c")),
    ("  w.iSyncPoint = 0;\n", "  w.nBuffered = 0;\n"),
    (
        "  if( iOffset<p->iSyncPoint\n   && iOffset+WAL_FRAME_HDRSIZE+p->szPage>=p->iSyncPoint\n",
        "  if( p->iSyncPoint==0 ) return synclineBufferFrame(p, aFrame, pData, iOffset);\n",
    ),
    (
        "  /* Recalculate checksums within the wal file if required. */\n",
        r"
  rc = synclineTakeSpace(pWal, iFrame, nTruncate);
  if( rc==SQLITE_OK && isCommit && WAL_SYNC_FLAGS(sync_flags)!=0 ) rc = synclineGrowWal(&w, iOffset);
  if( rc==SQLITE_OK ) rc = synclineFlushFrames(&w, iOffset);
  if( rc ) return rc;
",
    ),
    // SQLite syncs the database only in a checkpoint that reaches the end of the WAL, which is the one that commits wait for.
    (
        "          if( mxSafeFrame==walIndexHdr(pWal)->mxFrame ){\n",
        r"
          if( mxSafeFrame!=walIndexHdr(pWal)->mxFrame && mxSafeFrame>=nBackfill+256 ){
            rc = sqlite3OsSync(pWal->pDbFd, CKPT_SYNC_FLAGS(sync_flags));
          }else
",
    ),
    // A background checkpoint also syncs while it copies.
    (
        "/*\n** Copy as much content as we can from the WAL back into the database file\n",
        include_str!("sqlite/checkpoint_steps.c"),
    ),
    ("  u32 iDbpage = 0; ", "  SynclineSteps steps = {0, 0, 0};\n"),
    (
        "          iOffset = (iDbpage-1)*(i64)szPage;\n",
        r"
          rc = synclineCheckpointStep(&steps, db, pWal, iDbpage, CKPT_SYNC_FLAGS(sync_flags));
          if( rc!=SQLITE_OK ) break;
",
    ),
    // File controls that notice a removed `-shm` file, and the check before each write to the WAL.
    (
        "/*\n** Information and control of an open file handle.\n*/\nstatic int unixFileControl",
        r"
#define SYNCLINE_FCNTL_INDEX_DESCRIPTOR 0x5359
#define SYNCLINE_FCNTL_CHECK_INDEX 0x535a
static int synclineIndexControl(unixFile*, int, void*);
",
    ),
    (
        "    case SQLITE_FCNTL_EXTERNAL_READER: {\n",
        r"
    case SYNCLINE_FCNTL_INDEX_DESCRIPTOR:
    case SYNCLINE_FCNTL_CHECK_INDEX:
      return synclineIndexControl(pFile, op, pArg);
",
    ),
    (
        "/*\n** Constants used for locking\n*/\n#define UNIX_SHM_BASE",
        include_str!("sqlite/wal_index.c"),
    ),
    (
        "  if( SQLITE_OK!=(rc = walRestartLog(pWal)) ){\n",
        r"
  rc = sqlite3OsFileControl(pWal->pDbFd, SYNCLINE_FCNTL_CHECK_INDEX, pWal->pWalFd);
  if( rc==SQLITE_IOERR_SHMLOCK ) return rc;
",
    ),
    // Read locks that outlast their statements.
    ("  int aLock[SQLITE_SHM_NLOCK];  /* # shared locks", "  u32 keptLocks;\n"),
    (
        "/*\n** Apply posix advisory locks for all bytes from ofst through ofst+n-1.",
        include_str!("sqlite/kept_locks.c"),
    ),
    (
        " ){\n    int res;\n    /* Initialize the locking parameters */\n",
        " && !synclineSkipsLock(pShmNode, lockType, ofst, n)",
    ),
    (
        "    if( res==-1 ){\n#if defined(SQLITE_ENABLE_SETLK_TIMEOUT) && SQLITE_ENABLE_SETLK_TIMEOUT==1\n      rc = (pFile->iBusyTimeout",
        "    if( res==0 ) pShmNode->keptLocks &= ~synclineLockBits(ofst, n);\n",
    ),
    // A full disk: file controls that allocate a commit's growth, and a note of which file has found no space.
    (
        "/*\n** Write data from a buffer into a file.  Return SQLITE_OK on success\n** or some other error code on failure.\n*/\nstatic int unixWrite(",
        include_str!("sqlite/disk_space.c"),
    ),
    (
        "/*\n** Information and control of an open file handle.\n*/\nstatic int unixFileControl",
        "#define SYNCLINE_FCNTL_ALLOCATE_AHEAD 0x535b\n#define SYNCLINE_FCNTL_ALLOCATE 0x535c\n",
    ),
    (
        "    case SQLITE_FCNTL_EXTERNAL_READER: {\n",
        r"
    case SYNCLINE_FCNTL_ALLOCATE_AHEAD:
      pFile->ctrlFlags |= SYNCLINE_UNIXFILE_ALLOCATES;
      return SQLITE_OK;
    case SYNCLINE_FCNTL_ALLOCATE:
      return synclineAllocate(pFile, pArg);
",
    ),
    (
        "      storeLastErrno(pFile, 0); /* not a system error */\n      return SQLITE_FULL;\n",
        "      synclineIsTempFull = pFile->zPath==0;\n",
    ),
    // A transaction that has written frames, but no commit, cuts them off before it releases the write lock.
    ("  u8 truncateOnCommit; ", "  u8 hasUncommitted;\n"),
    (
        "  /* If this is the first frame written into the log, write the WAL\n",
        "  pWal->hasUncommitted = 1;\n",
    ),
    ("      pWal->iCallback = iFrame;\n", "      pWal->hasUncommitted = 0;\n"),
    (
        "    walUnlockExclusive(pWal, WAL_WRITE_LOCK, 1);\n    pWal->writeLock = 0;\n    pWal->iReCksum = 0;\n",
        r"
    if( pWal->hasUncommitted ) walLimitSize(pWal, walFrameOffset(walIndexHdr(pWal)->mxFrame+1, pWal->szPage));
    pWal->hasUncommitted = 0;
",
    ),
    // random() and randomblob().
    (
        "  sqlite3_randomness(sizeof(r), &r);\n  if( r<0 ){\n",
        "  if( !synclineRandom(context->pOut->db, sizeof(r), &r) )\n",
    ),
    ("    sqlite3_randomness(n, p);\n", "    if( !synclineRandom(context->pOut->db, n, p) )\n"),
    // A sequential key in OP_NewRowid. The OP_MemMax that follows raises an AUTOINCREMENT counter to it. If no key is
    // left, SQLite goes on as it does after the largest integer.
    (
        "    if( pC->useRandomRowid ){\n",
        r"
    if( !pC->useRandomRowid ){
      i64 iKey = v;
      rc = synclineNextKey(p, pOp, &iKey);
      if( rc ) goto abort_due_to_error;
      if( iKey!=SMALLEST_INT64 ){
        if( pOp->p3 && iKey<v ) pMem->u.i = v - 1;
        v = iKey;
      }else if( pOp->p3 ){
        rc = SQLITE_FULL;
        goto abort_due_to_error;
      }else{
        pC->useRandomRowid = 1;
      }
    }
",
    ),
    // A random key, before SQLite looks whether it is free.
    (
        "      }while(  ((rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, (u64)v,\n",
        "        v = synclineKey(p, pOp, SYNCLINE_RANDOM_KEY, v);\n",
    ),
    // The catalogue filter: its functions, loops over sqlite_schema, count(*), IN, table_list and database_list.
    ("/*\n** Return the current time for a statement.", include_str!("sqlite/catalogue_filter.c")),
    (
        "  /* Variable initialization */\n  db = pParse->db;\n",
        "  synclineUseNames(pParse, pTabList);\n",
    ),
    (
        "  /* Insert code to test every subexpression that can be completely\n",
        "  synclineSkipHidden(pParse, pTabItem, addrCont);\n",
    ),
    (
        "(pTab = isSimpleCount(p, pAggInfo))!=0",
        "(pTabList->nSrc!=1 || !synclineIsFiltered(pParse, pTabList->a[0].pSTab)) && ",
    ),
    (
        " ){\n    sqlite3 *db = pParse->db;              /* Database connection */\n    Table *pTab; ",
        " && !synclineIsFiltered(pParse, p->pSrc->a[0].pSTab)",
    ),
    (
        "        if( zRight && sqlite3_stricmp(zRight, pTab->zName)!=0 ) continue;\n",
        "        if( synclineFilter(pParse) && synclineFilter(pParse)->xIsHidden(pTab->zName) ) continue;\n",
    ),
    (
        "      sqlite3VdbeMultiLoad(v, 1, \"iss\",\n         i,\n",
        "      if( synclineFilter(pParse) ){ sqlite3VdbeMultiLoad(v, 1, \"iss\", 0, \"main\", \"\"); break; }\n",
    ),
    // Defensive mode forbids creating a trigger on a shadow table. It must still load a schema that has one.
    (
        " ){\n    sqlite3ErrorMsg(pParse, \"cannot create triggers on shadow tables\");",
        " && !db->init.busy",
    ),
    // A read-only connection loads triggers too. It tells whether a statement writes, and would otherwise take
    // DROP TRIGGER IF EXISTS for a read, and refuse a write to a view.
    ("sqlite3BtreeIsReadonly(db->aDb[iDb].pBt)?\"WHERE type<>'trigger'\"", "0 && "),
    // Syncline's own statements name a row's key besides all its columns. CREATE TABLE AS keeps the limit of tables.
    (
        " ){\n      sqlite3ErrorMsg(pParse, \"too many columns in result set\");",
        " && (p->pEList->nExpr>2*SQLITE_MAX_COLUMN || pParse->pNewTable || synclineFilter(pParse))",
    ),
    (
        "  testcase( pEList && pEList->nExpr==mx );\n",
        "  if( strcmp(zObject, \"set list\")==0 ) mx++;\n",
    ),
    // An application's function may have the name of one of ours that does not fit its place in the schema.
    (
        "      if( pDef==0 ){\n        pDef = sqlite3FindFunction(pParse->db, zId, -2, enc, 0);\n",
        r"
      if( pParse->db->init.busy && (pParse->db->flags & SQLITE_QueryOnly) && (pNC->ncFlags & NC_SelfRef)
       && (pDef==0 || pDef->xFinalize
           || !((pDef->funcFlags & SQLITE_FUNC_CONSTANT) || (pNC->ncFlags & NC_IsCheck)))
      ){
        pDef = 0;
        no_such_func = 1;
      }else
",
    ),
    // What a column makes of a value belongs to the stored format, so it stays as in SQLite 3.54: -0.0, -2^63, and the
    // defaults that a record lacks.
    (
        "    if( pMem->u.r==ix && ix<LARGEST_INT64\n",
        "    bFromText = 1;\n    if( pMem->u.r==0.0 ) pMem->u.r = 0.0;\n",
    ),
    ("SQLITE_AFF_BLOB, ppVal, pCtx);\n", "1 ? aff : "),
    ("op==TK_FLOAT ){\n          assert( pVal && pVal->z", "affinity==SQLITE_AFF_BLOB && "),
    // The memory of a client's statement.
    ("SQLITE_PRIVATE void *sqlite3Malloc(u64 n){\n", include_str!("sqlite/statement_memory.c")),
    (
        "  }else{\n    p = sqlite3GlobalConfig.m.xMalloc((int)n);\n",
        "  }else if( synclineMemory.nLimit ){\n    p = synclineMalloc((int)n);\n",
    ),
    (
        "  }else{\n    pNew = sqlite3GlobalConfig.m.xRealloc(pOld, nNew);\n",
        "  }else if( synclineMemory.nLimit ){\n    pNew = synclineRealloc(pOld, nOld, nNew);\n",
    ),
    (
        "  }else{\n    sqlite3GlobalConfig.m.xFree(p);\n",
        "  }else if( synclineMemory.nLimit ){\n    synclineFree(p);\n",
    ),
    // If the preupdate hook runs out of memory for a zeroblob(), the record is gone.
    ("  if( pOp->p5 & OPFLAG_ISNOOP ) break;\n", "  if( db->mallocFailed ) goto no_mem;\n"),
    // SQLite undoes a statement that runs out of memory, so FTS5 need not fail the other transactions of its group.
    (" ){\n    pTab->bTokenizeError = 1;\n", " && rc!=SQLITE_NOMEM"),
    // A journal that may spill grows in small chunks too, instead of allocating all its room at once.
    (" ){\n    p->nChunkSize = nSpill;\n", " && 0"),
    // TEMP objects. Their `sqlite_sequence` can be dropped, and their triggers are disabled with all others.
    (
        "  if( sqlite3StrNICmp(pTab->zName, \"sqlite_\", 7)==0 ){\n    if( sqlite3StrNICmp(pTab->zName+7, \"stat\", 4)==0 ) return 0;\n",
        "  if( pTab==db->aDb[1].pSchema->pSeqTab ) return 0;\n",
    ),
    (
        "  sqlite3DeleteTable(db, p);\n  sqliteViewResetAll(db, iDb);\n",
        "  if( p==pDb->pSchema->pSeqTab ) pDb->pSchema->pSeqTab = 0;\n",
    ),
    (
        " ){\n    p = pList;\n    if( (pParse->db->flags & SQLITE_EnableTrigger)==0\n",
        " && (!synclineSkipsTriggers(pParse) || (pList = 0))",
    ),
    // Searches for an AUTOINCREMENT counter and for a parameter's name.
    ("/*\n** Return the current time for a statement.", include_str!("sqlite/lookups.c")),
    ("  Pgno tnum;           /* Root BTree page for this table */\n", "  i64 iCounterRowid;\n"),
    (
        "    rc = sqlite3BtreeFirst(pCrsr, &res);\n    pC->deferredMoveto = 0;\n",
        r"
    if( pOp->p3==SYNCLINE_LOADS_COUNTER && synclineSeekCounter(db, pC, aMem[pOp[2].p1].z) ){
      res = 0;
    }else
",
    ),
    ("  VList *pVList;            /* Mapping", "  struct SynclineVariables *pVariables;\n"),
    (
        "      x = (ynVar)sqlite3VListNameToNum(pParse->pVList, z, n);\n",
        "      if( pParse->nVar>64 && pParse->pVList ) x = synclineVariableNumber(pParse, z); else\n",
    ),
    // CREATE reads the entries that it has just written, without a scan of `sqlite_schema`.
    (
        "sqlite3MPrintf(db, \"tbl_name='%q' AND type!='trigger'\", p->zName),0);",
        "db->mallocFailed==0 ? synclineNewEntries(db, iDb, \"tbl_name='%q' AND type!='trigger'\", p->zName, p->pIndex) : ",
    ),
    (
        "sqlite3MPrintf(db, \"name='%q' AND type='index'\", pIndex->zName), 0);",
        "db->mallocFailed==0 ? synclineNewEntries(db, iDb, \"name='%q' AND type='index'\", pIndex->zName, 0) : ",
    ),
    // The hook that `ACCESS_CALLS` report to.
    ("  DbClientData *pDbData; ", "  struct SynclineAccessHook *pAccessHook;\n"),
    ("/*\n** Return the current time for a statement.", include_str!("sqlite/access_hook.c")),
    // Marks the OP_Rewind in sqlite3AutoincrementBegin().
    ("    aOp[0].p3 = memId+2;\n", "    aOp[1].p3 = SYNCLINE_LOADS_COUNTER;\n"),
];

/// More patches: a call of `access_hook.c` in each opcode that searches or changes a b-tree, made only while the hook is
/// set. OP_Clear needs none, because SQLite deletes row by row for the preupdate hook.
const ACCESS_CALLS: &[(&str, &str)] = &[
    // OP_SeekRowid and OP_NotExists.
    (
        "  rc = sqlite3BtreeTableMoveto(pCrsr, iKey, 0, &res);\n",
        "synclineAccess(p, pC, SYNCLINE_LOOKUP, iKey)",
    ),
    // OP_DeferredSeek.
    (
        "      pTabCur->movetoTarget = rowid;\n",
        "synclineAccess(p, pTabCur, SYNCLINE_LOOKUP, rowid)",
    ),
    // OP_SeekGE and its relatives, in a table.
    (
        "    iKey = sqlite3VdbeIntValue(pIn3); /* Get the integer key value */\n",
        "synclineAccess(p, pC, SYNCLINE_SCAN, 0)",
    ),
    // The same in an index.
    ("    if( eqOnly && r.eqSeen==0 ){\n", "synclineSearch(p, pC, r.aMem, eqOnly ? nField : 0, 0)"),
    // OP_Found, OP_NotFound, OP_NoConflict and OP_IfNoHope.
    (
        "  alreadyExists = (pC->seekResult==0);\n",
        "synclineSearch(p, pC, r.aMem, pOp->p4.i, pOp->opcode==OP_NoConflict)",
    ),
    // OP_Rewind.
    (
        "  if( isSorter(pC) ){\n    rc = sqlite3VdbeSorterRewind(",
        "if( pOp->p3!=SYNCLINE_LOADS_COUNTER ) synclineAccess(p, pC, SYNCLINE_SCAN, 0)",
    ),
    // OP_Last.
    ("  rc = sqlite3BtreeLast(pCrsr, &res);\n", "synclineAccess(p, pC, SYNCLINE_SCAN, 0)"),
    // OP_Count.
    (
        "    rc = sqlite3BtreeCount(db, pCrsr, &nEntry);\n",
        "synclineAccess(p, p->apCsr[pOp->p1], SYNCLINE_SCAN, 0)",
    ),
    // OP_IfEmpty, which skips a join's searches if one of its tables is empty.
    (
        "  rc = sqlite3BtreeIsEmpty(pCrsr, &res);\n",
        "if( sqlite3BtreeIsEmpty(pCrsr, &res) || res ) synclineAccess(p, pC, SYNCLINE_SCAN, 0)",
    ),
    // OP_VFilter.
    (
        "  rc = pModule->xFilter(pVCur, iQuery, pOp->p4.z, nArg, apArg);\n",
        "synclineSearchVirtual(db, pVtab)",
    ),
    // OP_Insert.
    ("  x.nData = pData->n;\n", "synclineAccess(p, pC, SYNCLINE_CHANGE, x.nKey)"),
    // OP_Delete.
    ("  rc = sqlite3BtreeDelete(pC->uc.pCursor, pOp->p5);\n", "synclineDelete(p, pC)"),
    // OP_IdxInsert.
    ("  x.nMem = (u16)pOp->p4.i;\n", "synclineChangeEntry(p, pC, x.aMem, pOp->p4.i)"),
    // OP_IdxDelete.
    (
        "  rc = sqlite3BtreeDelete(pCrsr, BTREE_AUXDELETE);\n",
        "synclineChangeEntry(p, pC, r.aMem, r.nField)",
    ),
];

/// Writes a copy of `original` with [`PATCHES`] and [`ACCESS_CALLS`], and returns its path.
fn patch(original: &Path) -> PathBuf {
    let mut source = fs::read_to_string(original).expect("libsqlite3-sys has SQLite's source");
    let mut insert = |place: &str, code: &str| {
        let found: Vec<usize> = source.match_indices(place).map(|(at, _)| at).collect();
        assert!(found.len() == 1, "sqlite3.c has {place:?} {} times: adapt PATCHES", found.len());
        source.insert_str(found[0], code);
    };
    for (place, code) in PATCHES {
        insert(place, code);
    }
    for (place, call) in ACCESS_CALLS {
        insert(place, &format!("  if( db->pAccessHook ){{ {call}; }}\n"));
    }
    let copy = Path::new(&env::var_os("OUT_DIR").expect("cargo sets it")).join("sqlite3.c");
    fs::write(&copy, source).expect("OUT_DIR is writable");
    copy
}

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if cfg!(clippy) {
        // Clippy links nothing.
        return;
    }
    let sources =
        env::var("DEP_SQLITE3_INCLUDE").expect("libsqlite3-sys compiles the bundled SQLite");
    let mut build = cc::Build::new();
    build.file(patch(&Path::new(&sources).join("sqlite3.c"))).warnings(false).debug(false);
    for option in OURS.iter().chain(USUAL).chain(THEIRS) {
        let (name, value) = option.split_once('=').map_or((*option, None), |(n, v)| (n, Some(v)));
        build.define(name, value);
    }
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        // The tests spend more time in SQLite than its compilation takes.
        build.opt_level(1);
    }
    // The whole copy is linked, even if only `rusqlite`, which the linker reads later, calls it.
    build.link_lib_modifier("+whole-archive").compile("syncline_sqlite3");
}
