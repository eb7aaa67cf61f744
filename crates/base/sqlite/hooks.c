/*
** Hooks that SQLite lacks. build.rs inserts this file into its copy of sqlite3.c, and adds the calls.
** Each hook is client data of the connection, and does nothing while that is not set.
*/

/* `Chance` in client/chance.rs. */
struct SynclineChance {
  i64 iNow;      /* 0 until the statement asks for the time */
  u64 nBlock;    /* Blocks that this run has taken from the generator */
  u32 aSeed[8];
  u32 isSeeded;
};

static void synclineNow(sqlite3 *db, sqlite3_int64 *piTime){
  struct SynclineChance *p = sqlite3_get_clientdata(db, "syncline_chance");
  if( p==0 ) return;
  if( p->iNow==0 && sqlite3OsCurrentTimeInt64(db->pVfs, &p->iNow) ) p->iNow = 0;
  *piTime = p->iNow;
}

/* SQLite's own generator, ChaCha20, under a key of this statement. Returns 0 if the hook is not set. */
static int synclineRandom(sqlite3 *db, i64 nByte, void *pBuf){
  struct SynclineChance *p = sqlite3_get_clientdata(db, "syncline_chance");
  u32 aIn[16] = { 0x61707865, 0x3320646e, 0x79622d32, 0x6b206574 };
  u32 aOut[16];
  i64 i;
  if( p==0 ) return 0;
  if( !p->isSeeded ){
    sqlite3_randomness(sizeof(p->aSeed), p->aSeed);
    p->isSeeded = 1;
  }
  memcpy(&aIn[4], p->aSeed, sizeof(p->aSeed));
  for(i=0; i<nByte; i+=sizeof(aOut)){
    memcpy(&aIn[12], &p->nBlock, sizeof(p->nBlock));
    p->nBlock++;
    chacha_block(aOut, aIn);
    memcpy((u8*)pBuf + i, aOut, MIN(nByte - i, (i64)sizeof(aOut)));
  }
  return 1;
}

/* The same two for Syncline's own SQL functions. */
void syncline_random(sqlite3 *db, int nByte, void *pBuf){
  if( !synclineRandom(db, nByte, pBuf) ) sqlite3_randomness(nByte, pBuf);
}

i64 syncline_now(sqlite3 *db){
  i64 iNow = 0;
  synclineNow(db, &iNow);
  if( iNow==0 ) sqlite3OsCurrentTimeInt64(db->pVfs, &iNow);
  return iNow;
}

/* `Hook` and `Proposal` in write/generated_keys.rs. */
struct SynclineKeyHook {
  i64 (*xKey)(struct SynclineKeyHook*, const char *zTable, int isShadow, int eProposal, i64 iKey);
};
#define SYNCLINE_NEXT_KEY   0
#define SYNCLINE_RANDOM_KEY 1
#define SYNCLINE_KEY_TAKEN  2

/* The table for which the OP_NewRowid at pOp generates a key. CREATE TABLE AS fills its table before the schema has it. */
static Table *synclineKeyedTable(Vdbe *p, VdbeOp *pOp){
  Pgno pgnoRoot = p->apCsr[pOp->p1]->pgnoRoot;
  HashElem *pElem;
  /* Usually, the OP_Insert that follows names it. */
  for(; pOp<&p->aOp[p->nOp]; pOp++){
    if( pOp->opcode==OP_Insert && pOp->p4type==P4_TABLE && pOp->p4.pTab->tnum==pgnoRoot
     && pOp->p4.pTab->pSchema==p->db->aDb[0].pSchema
    ){
      return pOp->p4.pTab;
    }
  }
  for(pElem=sqliteHashFirst(&p->db->aDb[0].pSchema->tblHash); pElem; pElem=sqliteHashNext(pElem)){
    Table *pTab = sqliteHashData(pElem);
    if( pTab->tnum==pgnoRoot ) return pTab;
  }
  return 0;
}

/* Passes a key that SQLite proposes for a table of `main` to the hook, and returns the hook's choice. */
static i64 synclineKey(Vdbe *p, VdbeOp *pOp, int eProposal, i64 iKey){
  VdbeCursor *pC = p->apCsr[pOp->p1];
  struct SynclineKeyHook *pHook;
  Table *pTab;
  if( p->db->pDbData==0 || pC->isEphemeral || pC->iDb!=0 ) return iKey;
  pHook = sqlite3_get_clientdata(p->db, "syncline_new_rowid");
  if( pHook==0 ) return iKey;
  pTab = synclineKeyedTable(p, pOp);
  if( pTab==0 ) return pHook->xKey(pHook, 0, 0, eProposal, iKey);
  return pHook->xKey(pHook, pTab->zName, (pTab->tabFlags & TF_Shadow)!=0, eProposal, iKey);
}

/*
** Replaces *piKey, which is above all keys of the table, by the hook's choice: SMALLEST_INT64 if no key is left.
** SQLite does not check a generated key, and would overwrite the row that has it. So a smaller key is looked up.
*/
static int synclineNextKey(Vdbe *p, VdbeOp *pOp, i64 *piKey){
  VdbeCursor *pC = p->apCsr[pOp->p1];
  i64 iKey = synclineKey(p, pOp, SYNCLINE_NEXT_KEY, *piKey);
  if( iKey<*piKey && iKey!=SMALLEST_INT64 ){
    int res = 0;
    int rc = sqlite3BtreeTableMoveto(pC->uc.pCursor, iKey, 0, &res);
    if( rc ) return rc;
    pC->seekResult = 0;
    if( res==0 ) iKey = synclineKey(p, pOp, SYNCLINE_KEY_TAKEN, *piKey);
  }
  *piKey = iKey;
  return SQLITE_OK;
}

/*
** SQLite fires TEMP triggers even while triggers are disabled. With this client data, it does not. A RETURNING clause is
** such a trigger too, and must stay.
*/
static int synclineSkipsTriggers(Parse *pParse){
  return (pParse->db->flags & SQLITE_EnableTrigger)==0 && !pParse->bReturning
      && sqlite3_get_clientdata(pParse->db, "syncline_no_temp_triggers");
}

