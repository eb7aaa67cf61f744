/*
** What the unix VFS adds for a disk that fills up. build.rs inserts this file into its copy of sqlite3.c, and adds the
** calls. See disk_space.rs.
*/

#define SYNCLINE_UNIXFILE_ALLOCATES 0x100

static const char *unixTempFileDir(void);

/* Whether the last write of this thread that found no space was to a temporary file. Only those have no name. */
static _Thread_local int synclineIsTempFull;

/* Returns the directory of that temporary file, once, or NULL. */
const char *syncline_take_full_directory(void){
  if( !synclineIsTempFull ) return 0;
  synclineIsTempFull = 0;
  return unixTempFileDir();
}

/* Allocates the bytes from aRange[0] to aRange[1] that the file lacks. Its length stays, so it remains a valid database. */
static int synclineAllocate(unixFile *pFile, const i64 *aRange){
#ifdef __linux__
  struct stat file;
  i64 iStart;
  if( (pFile->ctrlFlags & SYNCLINE_UNIXFILE_ALLOCATES)==0 || osFstat(pFile->h, &file) ) return SQLITE_OK;
  iStart = MAX(aRange[0], (i64)file.st_size);
  if( iStart<aRange[1] && fallocate(pFile->h, FALLOC_FL_KEEP_SIZE, iStart, aRange[1] - iStart) && errno==ENOSPC ){
    synclineIsTempFull = 0;
    return SQLITE_FULL;
  }
#endif
  /* A file system that cannot allocate ahead goes without. */
  return SQLITE_OK;
}

