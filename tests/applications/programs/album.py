"""Writes an album of silent, tagged tracks into the folder that the argument names."""

import sys
import wave
from pathlib import Path

from mediafile import MediaFile

album = Path(sys.argv[1])
album.mkdir()
for number in range(1, 6):
    path = str(album / f"{number}.wav")
    with wave.open(path, "wb") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(1600))
    track = MediaFile(path)
    track.update({"artist": "Dvořák", "album": album.name, "title": f"Dance {number}", "track": number})
    track.save()
