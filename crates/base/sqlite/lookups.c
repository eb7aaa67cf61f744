/*
** Replaces searches whose time grows with the number of tables or parameters. build.rs inserts this file into its copy of
** sqlite3.c, and adds the calls. No result changes.
*/

/* Whether the cursor's row of sqlite_sequence has this name. May miss a name that spills to an overflow page. */
static int synclineIsCounter(BtCursor *pCur, const char *zName, u32 nName){
  u32 nLocal, nHeader, iType;
  const u8 *a;
  /* This call parses the cell, which the next one needs. */
  if( sqlite3BtreePayloadSize(pCur)<3 ) return 0;
  a = sqlite3BtreePayloadFetch(pCur, &nLocal);
  if( nLocal<3 || a[0]>=0x80 ) return 0;
  nHeader = a[0];
  if( nHeader<3 || nHeader+nName>nLocal ) return 0;
  iType = a[1]<0x80 ? a[1] : a[2]<0x80 ? ((a[1]&0x7f)<<7) + a[2] : 0;
  return iType==13+2*nName && memcmp(&a[nHeader], zName, nName)==0;
}

/*
** Moves a cursor on sqlite_sequence to the row of the table zName, where it was last found. Returns 0 if SQLite has to
** scan for it, which also reports any error again.
*/
static int synclineSeekCounter(sqlite3 *db, VdbeCursor *pC, const char *zName){
  BtCursor *pCur = pC->uc.pCursor;
  u32 nName;
  Table *pTab;
  int res = 0;
  int rc;
  if( ENC(db)!=SQLITE_UTF8 ) return 0;
  pTab = sqlite3HashFind(&db->aDb[pC->iDb].pSchema->tblHash, zName);
  if( pTab==0 ) return 0;
  nName = sqlite3Strlen30(zName);
  if( sqlite3BtreeTableMoveto(pCur, pTab->iCounterRowid, 0, &res) ) return 0;
  if( res==0 && synclineIsCounter(pCur, zName, nName) ) return 1;
  for(rc=sqlite3BtreeFirst(pCur, &res); rc==SQLITE_OK && !res; rc=sqlite3BtreeNext(pCur, 0)){
    if( synclineIsCounter(pCur, zName, nName) ){
      pTab->iCounterRowid = sqlite3BtreeIntegerKey(pCur);
      return 1;
    }
  }
  return 0;
}

/*
** Narrows a condition on sqlite_schema to its last rows: those of a new object, of each automatic index from pIdx on, and of
** a new sqlite_sequence. After the largest rowid, SQLite would choose random ones.
*/
static char *synclineNewEntries(sqlite3 *db, int iDb, const char *zFormat, const char *zName, Index *pIdx){
  int nRow = 2;
  for(; pIdx; pIdx=pIdx->pNext) nRow++;
  return sqlite3MPrintf(db,
      "%z AND rowid>(SELECT CASE WHEN max(rowid)<1e18 THEN max(rowid)-%d ELSE -1e19 END FROM \"%w\".%s)",
      sqlite3MPrintf(db, zFormat, zName), nRow, db->aDb[iDb].zDbSName, LEGACY_SCHEMA_TABLE);
}

/* What PRAGMA table_list says of a table of `main`: 1 for WITHOUT ROWID, plus 2 for STRICT. The schema must be loaded. */
int syncline_table_options(sqlite3 *db, const char *zName){
  Table *pTab = sqlite3HashFind(&db->aDb[0].pSchema->tblHash, zName);
  if( pTab==0 ) return -1;
  return (HasRowid(pTab) ? 0 : 1) + ((pTab->tabFlags & TF_Strict) ? 2 : 0);
}

/* A hash table of offsets into Parse.pVList. */
struct SynclineVariables {
  u32 nSlot;     /* A power of two */
  int iNext;     /* The first entry of the list that is not in aSlot[] */
  int aSlot[FLEXARRAY];
};

/* The slot that has this name, or else a free one. */
static int *synclineVariableSlot(Parse *pParse, const char *zName){
  struct SynclineVariables *p = pParse->pVariables;
  u32 h = 0;
  const char *z;
  for(z=zName; *z; z++) h = (h + (u8)*z)*0x9e3779b1;
  for(h^=h>>16; ; h++){
    int *pSlot = &p->aSlot[h & (p->nSlot-1)];
    if( *pSlot==0 || strcmp((char*)&pParse->pVList[*pSlot+2], zName)==0 ) return pSlot;
  }
}

/* Like sqlite3VListNameToNum(). */
static int synclineVariableNumber(Parse *pParse, const char *zName){
  struct SynclineVariables *p = pParse->pVariables;
  VList *pList = pParse->pVList;
  int iEntry;
  if( p==0 || p->nSlot<2*(u32)pParse->nVar ){
    u32 nSlot = 256;
    while( nSlot<4*(u32)pParse->nVar ) nSlot *= 2;
    p = sqlite3DbMallocZero(pParse->db, sizeof(*p) + nSlot*sizeof(int));
    if( p ) p = sqlite3ParserAddCleanup(pParse, sqlite3DbFree, p);
    if( p==0 ) return 0;
    p->nSlot = nSlot;
    p->iNext = 2;
    pParse->pVariables = p;
  }
  for(; p->iNext<pList[1]; p->iNext+=pList[p->iNext+1]){
    *synclineVariableSlot(pParse, (char*)&pList[p->iNext+2]) = p->iNext;
  }
  iEntry = *synclineVariableSlot(pParse, zName);
  return iEntry ? pList[iEntry] : 0;
}

/* Like sqlite3_bind_parameter_name() for every parameter. azName[] has an entry for each, which is null. */
void syncline_parameter_names(sqlite3_stmt *pStmt, const char **azName){
  VList *pList = ((Vdbe*)pStmt)->pVList;
  int i;
  for(i=2; pList && i<pList[1]; i+=pList[i+1]){
    if( azName[pList[i]-1]==0 ) azName[pList[i]-1] = (char*)&pList[i+2];
  }
}

