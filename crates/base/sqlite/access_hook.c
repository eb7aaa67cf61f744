/*
** Reports which keys of tables and indexes a statement reads and changes. build.rs inserts this file into its copy of
** sqlite3.c, and adds a call to each opcode that searches or changes a b-tree.
**
** Reporting too much causes a needless conflict. Reporting too little causes a wrong result.
*/

/* `Recorder` and `Access` in write/key_order/footprint.rs. */
struct SynclineAccessHook {
  void (*xAccess)(struct SynclineAccessHook*, int eAccess, u32 iRoot, u64 iKey);
};
#define SYNCLINE_LOOKUP     0
#define SYNCLINE_SCAN       1
#define SYNCLINE_CHANGE     2
#define SYNCLINE_CHANGE_ALL 3

/*
** P3 of the OP_Rewind with which SQLite loads an AUTOINCREMENT counter. Every insert does that, so this scan of
** sqlite_sequence is not reported. SQLite ignores P3 in this opcode, and never makes it negative.
*/
#define SYNCLINE_LOADS_COUNTER (-1)

/* The hook is a field of the connection, and not client data, because the opcodes test it for every row. */
void syncline_set_access_hook(sqlite3 *db, struct SynclineAccessHook *pHook){
  db->pAccessHook = pHook;
}

static int synclineIsStored(VdbeCursor *pC){
  return pC->eCurType==CURTYPE_BTREE && !pC->isEphemeral && pC->iDb==0;
}

/*
** Whether SQLite reads this b-tree only to maintain the inner nodes of a virtual table.
** Every insert does that, so counting these reads would make all inserts depend on each other.
*/
static int synclineIsBookkeeping(Vdbe *p, Pgno iRoot){
  Schema *pSchema = p->db->aDb[0].pSchema;
  HashElem *pElem;
  if( p->db->nVdbeExec<2 ) return 0;
  for(pElem=sqliteHashFirst(&pSchema->tblHash); pElem; pElem=sqliteHashNext(pElem)){
    Table *pTab = sqliteHashData(pElem);
    if( pTab->tnum!=iRoot ) continue;
    /* The exceptions are SHADOWS_WITH_ROWIDS in write/generated_keys.rs. */
    return (pTab->tabFlags & TF_Shadow)!=0
        && sqlite3_strglob("*_content", pTab->zName)!=0
        && sqlite3_strglob("*_docsize", pTab->zName)!=0
        && sqlite3_strglob("*_rowid", pTab->zName)!=0;
  }
  return 0;
}

static SQLITE_NOINLINE void synclineAccess(Vdbe *p, VdbeCursor *pC, int eAccess, u64 iKey){
  if( !synclineIsStored(pC) ) return;
  if( eAccess<SYNCLINE_CHANGE && synclineIsBookkeeping(p, pC->pgnoRoot) ) return;
  p->db->pAccessHook->xAccess(p->db->pAccessHook, eAccess, pC->pgnoRoot, iKey);
}

static u64 synclineMix(u64 h, u64 v){
  h = (h + v + 1) * 0x9e3779b97f4a7c15ULL;
  return h ^ (h>>32);
}

/* Adds a column to the hash of an index key. Values that compare equal must give equal hashes. */
static u64 synclineHashColumn(u64 h, Mem *pMem, CollSeq *pColl){
  u64 v = 0;
  int i;
  if( pMem->flags & MEM_Null ){
    v = SMALLEST_INT64;
  }else if( pMem->flags & (MEM_Int|MEM_IntReal) ){
    v = pMem->u.i;
  }else if( pMem->flags & MEM_Real ){
    v = sqlite3RealToI64(pMem->u.r);
    if( (double)(i64)v!=pMem->u.r ) memcpy(&v, &pMem->u.r, sizeof(v));
  }else if( (pMem->flags & MEM_Str) && !sqlite3IsBinary(pColl) ){
    /* NOCASE and RTRIM are the only other collations. */
    for(i=0; i<pMem->n && pMem->z[i]; i++){
      if( pMem->z[i]!=' ' ) v = synclineMix(v, sqlite3UpperToLower[(u8)pMem->z[i]]);
    }
  }else{
    /* A zeroblob() does not store its trailing zeros. */
    int n = pMem->n;
    while( n>0 && pMem->z[n-1]==0 ) n--;
    for(i=0; i<n; i++) v = synclineMix(v, (u8)pMem->z[i]);
  }
  return synclineMix(h, v);
}

/* A search for the index entries that begin with the values in aKey. With nKey 0, it is any other search. */
static SQLITE_NOINLINE void synclineSearch(Vdbe *p, VdbeCursor *pC, Mem *aKey, int nKey, int isUniqueCheck){
  u64 h = 0;
  int i;
  if( !synclineIsStored(pC) ) return;
  for(i=0; i<nKey && i<pC->pKeyInfo->nKeyField; i++){
    /* A key with a NULL is unique whatever the index contains. */
    if( isUniqueCheck && (aKey[i].flags & MEM_Null) ) return;
    h = synclineHashColumn(h, &aKey[i], pC->pKeyInfo->aColl[i]);
  }
  synclineAccess(p, pC, nKey ? SYNCLINE_LOOKUP : SYNCLINE_SCAN, h);
}

/* Inserting or deleting an index entry changes the result of a search for any prefix of its key. */
static SQLITE_NOINLINE void synclineChangeEntry(Vdbe *p, VdbeCursor *pC, Mem *aKey, int nKey){
  u64 h = 0;
  int i;
  if( !synclineIsStored(pC) ) return;
  if( nKey<pC->pKeyInfo->nKeyField ){
    synclineAccess(p, pC, SYNCLINE_CHANGE_ALL, 0);
    return;
  }
  for(i=0; i<pC->pKeyInfo->nKeyField; i++){
    h = synclineHashColumn(h, &aKey[i], pC->pKeyInfo->aColl[i]);
    synclineAccess(p, pC, SYNCLINE_CHANGE, h);
  }
}

/* The row or index entry under the cursor is about to be deleted. If its key cannot be read, all keys count as changed. */
static SQLITE_NOINLINE void synclineDelete(Vdbe *p, VdbeCursor *pC){
  BtCursor *pCursor = pC->uc.pCursor;
  if( !synclineIsStored(pC) ) return;
  if( !sqlite3BtreeCursorIsValidNN(pCursor) ){
    synclineAccess(p, pC, SYNCLINE_CHANGE_ALL, 0);
  }else if( pC->isTable ){
    synclineAccess(p, pC, SYNCLINE_CHANGE, sqlite3BtreeIntegerKey(pCursor));
  }else{
    UnpackedRecord *pKey = sqlite3VdbeAllocUnpackedRecord(pC->pKeyInfo);
    Mem record;
    sqlite3VdbeMemInit(&record, p->db, 0);
    if( pKey && sqlite3VdbeMemFromBtreeZeroOffset(pCursor, sqlite3BtreePayloadSize(pCursor), &record)==SQLITE_OK ){
      sqlite3VdbeRecordUnpack(record.n, record.z, pKey);
      synclineChangeEntry(p, pC, pKey->aMem, pKey->nField);
    }else{
      synclineAccess(p, pC, SYNCLINE_CHANGE_ALL, 0);
    }
    sqlite3VdbeMemRelease(&record);
    sqlite3DbFree(p->db, pKey);
  }
}

/* A virtual table may answer from its cache, so a search counts as a scan of all its shadow tables. */
static SQLITE_NOINLINE void synclineSearchVirtual(sqlite3 *db, sqlite3_vtab *pVtab){
  Hash *pTables = &db->aDb[0].pSchema->tblHash;
  const char *zName = 0;
  HashElem *pElem;
  for(pElem=sqliteHashFirst(pTables); pElem && !zName; pElem=sqliteHashNext(pElem)){
    Table *pTab = sqliteHashData(pElem);
    VTable *pVTable = IsVirtual(pTab) ? sqlite3GetVTable(db, pTab) : 0;
    if( pVTable && pVTable->pVtab==pVtab ) zName = pTab->zName;
  }
  if( zName==0 ) return;
  for(pElem=sqliteHashFirst(pTables); pElem; pElem=sqliteHashNext(pElem)){
    Table *pTab = sqliteHashData(pElem);
    if( (pTab->tabFlags & TF_Shadow) && sqlite3StrNICmp(pTab->zName, zName, sqlite3Strlen30(zName))==0 ){
      db->pAccessHook->xAccess(db->pAccessHook, SYNCLINE_SCAN, pTab->tnum, 0);
    }
  }
}

